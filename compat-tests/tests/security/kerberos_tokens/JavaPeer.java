import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.net.InetAddress;
import java.net.Socket;
import javax.security.auth.callback.Callback;
import javax.security.sasl.AuthorizeCallback;
import javax.security.sasl.Sasl;
import javax.security.sasl.SaslClient;
import javax.security.sasl.SaslServer;

/** Connects to a port of the test twice: logs in to it, and then lets it log in. Each token has its length before it; -1 is null. */
class JavaPeer {
    static DataInputStream in;
    static DataOutputStream out;

    static Socket connect(String port) throws Exception {
        Socket socket = new Socket(InetAddress.getLoopbackAddress(), Integer.parseInt(port));
        in = new DataInputStream(socket.getInputStream());
        out = new DataOutputStream(socket.getOutputStream());
        return socket;
    }

    static void send(byte[] token) throws Exception {
        out.writeInt(token == null ? -1 : token.length);
        out.write(token == null ? new byte[0] : token);
        out.flush();
    }

    static byte[] receive() throws Exception {
        return in.readNBytes(Math.max(0, in.readInt()));
    }

    static void logIn() throws Exception {
        SaslClient client = Sasl.createSaslClient(new String[] {"GSSAPI"}, null, "zookeeper", "localhost", null, null);
        byte[] token = client.evaluateChallenge(new byte[0]);
        while (!client.isComplete()) {
            send(token);
            token = client.evaluateChallenge(receive());
        }
        send(token);
    }

    static void letLogIn() throws Exception {
        SaslServer server = Sasl.createSaslServer("GSSAPI", "zookeeper", "localhost", null, callbacks -> {
            for (Callback callback : callbacks) {
                ((AuthorizeCallback) callback).setAuthorized(true);
            }
        });
        byte[] token = server.evaluateResponse(receive());
        while (!server.isComplete()) {
            send(token);
            token = server.evaluateResponse(receive());
        }
        send(token);
        send(server.getAuthorizationID().getBytes());
    }

    public static void main(String[] args) throws Exception {
        try (Socket socket = connect(args[0])) {
            logIn();
        }
        try (Socket socket = connect(args[0])) {
            letLogIn();
        }
    }
}
