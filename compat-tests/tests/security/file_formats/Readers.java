import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.security.*;
import java.security.cert.Certificate;
import java.security.cert.*;
import java.util.*;
import java.util.regex.Pattern;
import java.util.stream.*;
import javax.security.auth.Subject;
import javax.security.auth.login.*;
import org.apache.zookeeper.client.ZKClientConfig;
import org.apache.zookeeper.common.*;
import org.apache.zookeeper.server.auth.KerberosName;
import org.apache.zookeeper.util.PemReader;

/**
 * Runs the readers of the JDK and of ZooKeeper for readers.rs. A request is a line of fields, and so
 * is its answer, which begins with "=". Fields are UTF-8 in hexadecimal, separated by commas.
 */
public class Readers {
    static final HexFormat HEX = HexFormat.of();

    public static void main(String[] arguments) throws Exception {
        // KerberosName reads the default realm once.
        System.setProperty("java.security.krb5.conf", "/dev/null");
        System.setProperty("java.security.krb5.realm", "TEST.LOCAL");
        System.setProperty("java.security.krb5.kdc", "localhost");
        KerberosName.setConfiguration();
        System.clearProperty("java.security.krb5.realm");
        System.clearProperty("java.security.krb5.kdc");
        BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = requests.readLine()) != null; ) {
            String[] fields = Stream.of(line.split(",", -1))
                .map(field -> new String(HEX.parseHex(field), StandardCharsets.UTF_8))
                .toArray(String[]::new);
            List<String> answer;
            try {
                answer = answer(fields);
            } catch (Exception refusal) {
                answer = List.of("refused", refusal.toString());
            }
            System.out.println(answer.stream()
                .map(field -> HEX.formatHex(field.getBytes(StandardCharsets.UTF_8)))
                .collect(Collectors.joining(",", "=", "")));
        }
    }

    static List<String> answer(String[] f) throws Exception {
        switch (f[0]) {
            case "pattern":
                var matcher = Pattern.compile(f[1]).matcher(f[2]);
                return List.of("" + matcher.matches(), matcher.replaceFirst(f[3]), matcher.replaceAll(f[3]));
            case "rules":
                System.setProperty("zookeeper.security.auth_to_local", f[1]);
                KerberosName.setConfiguration();
                return List.of(new KerberosName(f[2]).getShortName());
            case "jaas":
                return Stream.of(jaas(f[1]).getAppConfigurationEntry("Server"))
                    .map(module -> module.getLoginModuleName() + new TreeMap<>(module.getOptions()))
                    .toList();
            case "login":
                Subject subject = new Subject();
                new LoginContext("Server", subject, null, jaas(f[1])).login();
                return List.of(subject.getPrincipals().isEmpty()
                    ? subject.getPublicCredentials().toArray()[0].toString()
                    : subject.getPrincipals().iterator().next().getName());
            case "krb5":
                System.setProperty("java.security.krb5.conf", f[1]);
                sun.security.krb5.Config.refresh();
                var config = sun.security.krb5.Config.getInstance();
                return List.of(config.getDefaultRealm(), config.getKDCList(null));
            case "secret":
                return List.of(new String(SecretUtils.readSecret(f[1])));
            case "client":
                return List.of(new ZKClientConfig(f[1]).getProperty(f[2], ""));
            case "keys":
                return keys(X509Util.loadKeyStore(f[1], f[2], f[3]), f[2]);
            case "trusted":
                return new PKIXParameters(X509Util.loadTrustStore(f[1], f[2], f[3])).getTrustAnchors()
                    .stream().map(anchor -> shown(anchor.getTrustedCert())).sorted().toList();
            case "write":
                write(f);
                return List.of("written");
            default:
                throw new Error(f[0]);
        }
    }

    static Configuration jaas(String file) throws Exception {
        return Configuration.getInstance("JavaLoginConfig", new URIParameter(Path.of(file).toUri()));
    }

    static String shown(Certificate certificate) {
        try {
            return HEX.formatHex(certificate.getEncoded());
        } catch (CertificateException error) {
            throw new IllegalStateException(error);
        }
    }

    /** Each key that opens, with its chain, in the order in which the key manager tries them. */
    static List<String> keys(KeyStore store, String password) throws Exception {
        List<String> keys = new ArrayList<>();
        for (String alias : Collections.list(store.aliases())) {
            try {
                if (store.getKey(alias, password.toCharArray()) instanceof PrivateKey) {
                    keys.add(Stream.of(store.getCertificateChain(alias)).map(Readers::shown)
                        .collect(Collectors.joining(" ", alias + " ", "")));
                }
            } catch (UnrecoverableKeyException skipped) {
                // The key manager passes such a key over, too.
            }
        }
        return keys;
    }

    /** Fields: file, type, password, cipher, MAC; then alias, PEM file and password of each entry. */
    static void write(String[] f) throws Exception {
        System.setProperty("keystore.pkcs12.certProtectionAlgorithm", f[4]);
        System.setProperty("keystore.pkcs12.macAlgorithm", f[5]);
        System.setProperty("keystore.pkcs12.certPbeIterationCount", "3");
        System.setProperty("keystore.pkcs12.macIterationCount", "3");
        System.setProperty("keystore.pkcs12.keyProtectionAlgorithm", f[4].equals("NONE") ? "" : f[4]);
        System.setProperty("keystore.pkcs12.keyPbeIterationCount", "3");
        KeyStore store = KeyStore.getInstance(f[2]);
        store.load(null, null);
        for (int at = 6; at < f.length; at += 3) {
            String pem = Files.readString(Path.of(f[at + 1]));
            Certificate[] chain = PemReader.readCertificateChain(pem).toArray(Certificate[]::new);
            if (pem.contains("PRIVATE KEY")) {
                PrivateKey key = PemReader.loadPrivateKey(pem, Optional.empty());
                store.setKeyEntry(f[at], key, f[at + 2].toCharArray(), chain);
            } else {
                store.setCertificateEntry(f[at], chain[0]);
            }
        }
        try (OutputStream file = Files.newOutputStream(Path.of(f[1]))) {
            store.store(file, f[3].toCharArray());
        }
    }
}
