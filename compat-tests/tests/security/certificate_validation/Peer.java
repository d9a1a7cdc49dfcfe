// One end or both ends of TLS handshakes, for certificates.rs. It trusts as ZooKeeper does, and
// presents whatever chain it is given. Each line of input is answered with "served" or a refusal:
//
//   PROTOCOL PORT accept|dial KEYS TRUST    connects to PORT and takes this role
//   PROTOCOL both KEYS TRUST KEYS TRUST     plays the server and the client

import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.security.*;
import java.security.cert.*;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.*;
import java.util.concurrent.*;
import javax.net.ssl.*;
import org.apache.zookeeper.common.X509Util;

public class Peer {
    static final InetAddress LOOPBACK = InetAddress.getLoopbackAddress();

    public static void main(String[] arguments) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] w = line.split("\t");
            if (!w[1].equals("both")) {
                Socket socket = new Socket(LOOPBACK, Integer.parseInt(w[1]));
                answers.println(meet(socket, w[0], w[2].equals("dial"), w[3], w[4]));
                continue;
            }
            try (ServerSocket listener = new ServerSocket(0, 1, LOOPBACK)) {
                Socket dialled = new Socket(LOOPBACK, listener.getLocalPort());
                FutureTask<String> client = new FutureTask<>(() -> meet(dialled, w[0], true, w[4], w[5]));
                new Thread(client).start();
                String server = meet(listener.accept(), w[0], false, w[2], w[3]);
                answers.println(server.equals(client.get()) ? server : server + " / " + client.get());
            }
        }
    }

    /** The client sends a byte, and the server sends it back. */
    static String meet(Socket plain, String protocol, boolean dials, String keys, String trust) {
        try (plain) {
            plain.setTcpNoDelay(true);
            plain.setSoTimeout(60_000);
            SSLContext context = SSLContext.getInstance(protocol);
            TrustManager judge = X509Util.createTrustManager(trust, "", "PEM", false, false, false, false, false, true);
            context.init(new KeyManager[] {new Chain(keys)}, new TrustManager[] {judge}, null);
            SSLSocket socket = (SSLSocket) context.getSocketFactory().createSocket(plain, null, 0, true);
            socket.setUseClientMode(dials);
            socket.setNeedClientAuth(true);
            socket.setEnabledProtocols(new String[] {protocol});
            if (dials) socket.getOutputStream().write(1);
            if (socket.getInputStream().read() != 1) return "closed";
            if (!dials) socket.getOutputStream().write(1);
            return "served";
        } catch (Exception error) {
            return error.toString().replace('\n', ' ');
        }
    }

    static class Chain extends X509ExtendedKeyManager {
        final X509Certificate[] chain;
        final PrivateKey key;

        Chain(String file) throws Exception {
            String[] parts = Files.readString(Path.of(file)).split("-----(BEGIN|END) PRIVATE KEY-----\n");
            InputStream certificates = new ByteArrayInputStream(parts[2].getBytes());
            chain = CertificateFactory.getInstance("X.509").generateCertificates(certificates).toArray(new X509Certificate[0]);
            KeyFactory factory = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm());
            key = factory.generatePrivate(new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(parts[1])));
        }

        String alias(String... types) { return Arrays.asList(types).contains(key.getAlgorithm()) ? "own" : null; }
        public String chooseClientAlias(String[] types, Principal[] issuers, Socket socket) { return alias(types); }
        public String chooseServerAlias(String type, Principal[] issuers, Socket socket) { return alias(type); }
        public String[] getClientAliases(String type, Principal[] issuers) { return null; }
        public String[] getServerAliases(String type, Principal[] issuers) { return null; }
        public X509Certificate[] getCertificateChain(String alias) { return chain; }
        public PrivateKey getPrivateKey(String alias) { return key; }
    }
}
