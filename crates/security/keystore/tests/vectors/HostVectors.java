import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.lang.reflect.Constructor;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Random;
import javax.net.ssl.SSLException;

/** Writes which hosts ZooKeeper's ZKHostnameVerifier finds in certificates. See README.md. */
class HostVectors {
    static final Random RANDOM = new Random(15);
    static final HexFormat HEX = HexFormat.of();
    static final String[] HOSTS = {"zk1.example.org", "ZK1.Example.ORG", "zk2.example.org", "a.zk1.example.org", "example.org", "org", "localhost",
        "127.0.0.1", "10.0.0.1", "::1", "0:0:0:0:0:0:0:1", "2001:db8::1", "zk-1", "zk_1"};
    static final String[] NAMES = {"zk1.example.org", "ZK1.EXAMPLE.ORG", "*.example.org", "zk*.example.org", "*1.example.org", "*", "*.org", "*.*.org",
        "localhost", "zk-1", "zk_1", "127.0.0.1", "::1"};
    static final String[] ADDRESSES = {"7f000001", "0a000001", "00000000000000000000000000000001", "20010db8000000000000000000000001"};

    static byte[] element(int tag, byte[]... parts) {
        ByteArrayOutputStream body = new ByteArrayOutputStream();
        for (byte[] part : parts) {
            body.writeBytes(part);
        }
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.write(tag);
        if (body.size() > 127) {
            out.write(0x82);
            out.write(body.size() >> 8);
        }
        out.write(body.size());
        out.writeBytes(body.toByteArray());
        return out.toByteArray();
    }

    static byte[] text(int tag, String text) {
        return element(tag, text.getBytes(StandardCharsets.UTF_8));
    }

    static String one(String[] values) {
        return values[RANDOM.nextInt(values.length)];
    }

    static byte[] certificate() {
        byte[] algorithm = element(0x30, HEX.parseHex("06082a8648ce3d040302"));
        byte[] key = HEX.parseHex("3059301306072a8648ce3d020106082a8648ce3d030107034200046b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0"
            + "f4a13945d898c2964fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5");
        byte[] subject = element(0x30);
        for (int i = RANDOM.nextInt(3); i > 0; i--) {
            byte[] attribute = element(0x31, element(0x30, HEX.parseHex("0603550403"), text(12, one(NAMES))));
            subject = element(0x30, java.util.Arrays.copyOfRange(subject, 2, subject.length), attribute);
        }
        byte[] names = {};
        for (int i = RANDOM.nextInt(3); i > 0; i--) {
            byte[] name = switch (RANDOM.nextInt(5)) {
                case 0 -> element(0x87, HEX.parseHex(one(ADDRESSES)));
                case 1 -> text(0x81, "a@example.org");
                default -> text(0x82, one(NAMES));
            };
            ByteArrayOutputStream all = new ByteArrayOutputStream();
            all.writeBytes(names);
            all.writeBytes(name);
            names = all.toByteArray();
        }
        byte[] extensions = names.length == 0 ? names
            : element(0xa3, element(0x30, element(0x30, HEX.parseHex("0603551d11"), element(4, element(0x30, names)))));
        byte[] time = text(23, "260101000000Z");
        byte[] signed = element(0x30, HEX.parseHex("a003020102020101"), algorithm, subject, element(0x30, time, time), subject, key, extensions);
        return element(0x30, signed, algorithm, HEX.parseHex("030100"));
    }

    public static void main(String[] args) throws Exception {
        Class<?> type = Class.forName("org.apache.zookeeper.common.ZKHostnameVerifier");
        Constructor<?> constructor = type.getDeclaredConstructor();
        constructor.setAccessible(true);
        Object verifier = constructor.newInstance();
        Method verify = type.getDeclaredMethod("verify", String.class, X509Certificate.class);
        verify.setAccessible(true);
        System.out.println("hosts\t" + String.join(" ", HOSTS));
        for (int i = 0; i < 150; i++) {
            byte[] der = certificate();
            X509Certificate certificate;
            try {
                certificate = (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(der));
            } catch (java.security.cert.CertificateException refused) {
                // A DNS name that Java does not take.
                continue;
            }
            List<String> named = new ArrayList<>();
            for (String host : HOSTS) {
                try {
                    verify.invoke(verifier, host, certificate);
                    named.add(host);
                } catch (InvocationTargetException refused) {
                    if (!(refused.getCause() instanceof SSLException)) {
                        throw refused;
                    }
                }
            }
            System.out.println("certificate\t" + HEX.formatHex(der) + "\t" + String.join(" ", named));
        }
    }
}
