import java.io.IOException;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.URIParameter;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import java.util.function.UnaryOperator;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.CallbackHandler;
import javax.security.auth.callback.NameCallback;
import javax.security.auth.callback.PasswordCallback;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import javax.security.sasl.AuthorizeCallback;
import javax.security.sasl.RealmCallback;
import javax.security.sasl.Sasl;
import javax.security.sasl.SaslClient;
import javax.security.sasl.SaslException;
import javax.security.sasl.SaslServer;
import org.apache.zookeeper.server.auth.KerberosName;
import org.apache.zookeeper.server.auth.SaslServerCallbackHandler;

/** Writes what Java makes of JAAS files, DIGEST-MD5 conversations and principals. See README.md. */
class SaslVectors {
    static final Random RANDOM = new Random(15);
    static final PrintStream OUT = new PrintStream(System.out, false, StandardCharsets.UTF_8);

    static String hex(String text) {
        return HexFormat.of().formatHex(text.getBytes(StandardCharsets.UTF_8));
    }

    static String hex(byte[] bytes) {
        return HexFormat.of().formatHex(bytes);
    }

    static void line(String... fields) {
        OUT.println(String.join("\t", fields));
    }

    // JAAS files: the text, and the modules of section Server, or the error.

    static final String[] WORDS = {"Server", "Server", "Client", "a.b.LoginModule", "required", "REQUISITE", "optional", "sufficient", "{", "{", "}",
        "}", ";", ";", ";", "=", "=", "=", ",", "\"b c\"", "\"\"", "\"a\\\"b\\\\c\\n\\101\"", "'x'", "12", "1.5x", "-a", "a-b", "user_bob", "// x\n",
        "/* y\n */", "/ z\n", "#", "\n", "\n", " ", "\t", "ü", "€", "${known}", "\"${known}/x\"", "\"${unknown}\"", "\"${/}\"", "\"${open\"", "\"${{x}}\"",
        "\"unclosed\n", "$", "*", "_", ":", "@", "!", "\r\n"};

    static void jaas(String text) throws Exception {
        Path file = Files.createTempFile("jaas", ".conf");
        try {
            Files.writeString(file, text);
            AppConfigurationEntry[] entries;
            try {
                entries = Configuration.getInstance("JavaLoginConfig", new URIParameter(file.toUri())).getAppConfigurationEntry("Server");
            } catch (Exception refused) {
                Throwable cause = refused;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                line("jaas", hex(text), "error", hex(String.valueOf(cause.getMessage())));
                return;
            }
            StringBuilder shown = new StringBuilder();
            for (AppConfigurationEntry entry : entries == null ? new AppConfigurationEntry[0] : entries) {
                shown.append(entry.getLoginModuleName()).append('|');
                new TreeMap<String, Object>(entry.getOptions()).forEach((name, value) -> shown.append(name).append('=').append(value).append('|'));
                shown.append('\n');
            }
            line("jaas", hex(text), entries == null ? "none" : "modules", hex(shown.toString()));
        } finally {
            Files.delete(file);
        }
    }

    static void jaasFiles() throws Exception {
        String good = "Server {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  user_super=\"adminsecret\"\n  user_bob=\"bobsecret\";\n};\n";
        jaas(good);
        jaas("");
        jaas("Server { a.b required x=y; c.d OPTIONAL; };");
        jaas("Server { a.b required x=y; }");
        jaas("Server { a.b required x=y };");
        jaas("Server { a.b maybe; };");
        jaas("Server { a.b required; };\nServer { a.b required; };");
        jaas("Server { };");
        jaas("Server { a.b required x=\"${known}\" y=\"${unknown}\"; };");
        for (int i = 0; i < 300; i++) {
            List<String> words = new ArrayList<>(List.of("Server", " ", "{", " ", "a.b", " ", "required", " ", "x", "=", "\"y\"", "\n", "z", "=", "a1", ";", "}", ";", "\n"));
            for (int j = 1 + RANDOM.nextInt(2); j > 0; j--) {
                int at = RANDOM.nextInt(words.size());
                switch (RANDOM.nextInt(3)) {
                    case 0 -> words.remove(at);
                    case 1 -> words.set(at, WORDS[RANDOM.nextInt(WORDS.length)]);
                    default -> words.add(at, WORDS[RANDOM.nextInt(WORDS.length)]);
                }
            }
            jaas(String.join("", words));
        }
    }

    // DIGEST-MD5: challenge, cnonce, user, password, authorization id, response, and rspauth or "refused".

    static CallbackHandler handler(String user, String password) {
        return callbacks -> {
            for (Callback callback : callbacks) {
                if (callback instanceof NameCallback name) {
                    name.setName(user);
                } else if (callback instanceof PasswordCallback secret) {
                    secret.setPassword(password.toCharArray());
                } else if (callback instanceof RealmCallback realm) {
                    realm.setText(realm.getDefaultText());
                } else if (callback instanceof AuthorizeCallback authorize) {
                    authorize.setAuthorized(true);
                }
            }
        };
    }

    static void digest(String user, String password, String authzid, UnaryOperator<String> change) throws Exception {
        Map<String, String> users = Map.of(user, password);
        SaslServer server = Sasl.createSaslServer("DIGEST-MD5", "zookeeper", "zk-sasl-md5", null, new SaslServerCallbackHandler(users));
        SaslClient client = Sasl.createSaslClient(new String[] {"DIGEST-MD5"}, authzid, "zookeeper", "zk-sasl-md5", null, handler(user, password));
        byte[] challenge = server.evaluateResponse(new byte[0]);
        String sent = new String(client.evaluateChallenge(challenge), StandardCharsets.UTF_8);
        String changed = change.apply(sent);
        String result = "refused";
        try {
            result = new String(server.evaluateResponse(changed.getBytes(StandardCharsets.UTF_8)), StandardCharsets.UTF_8);
            if (changed.equals(sent)) {
                client.evaluateChallenge(result.getBytes(StandardCharsets.UTF_8));
            }
        } catch (SaslException | RuntimeException refused) {
            // As it stands.
        }
        line("digest", hex(challenge), hex(user), hex(password), authzid == null ? "-" : hex(authzid), hex(changed), changed.equals(sent) ? "client" : "changed",
            hex(result));
    }

    static void digests() throws Exception {
        for (String[] login : new String[][] {{"bob", "bobsecret"}, {"b\"o\\b", "p\"w\\d"}, {"bob", "pä"}, {"bob", "p€"}, {"bøb", "x"}, {"b€b", "pä"}, {"bob", ""}}) {
            digest(login[0], login[1], null, sent -> sent);
            digest(login[0], login[1], login[0], sent -> sent);
            digest(login[0], login[1], "other", sent -> sent);
        }
        String[][] changes = {{"charset=utf-8,", ""}, {"charset=utf-8", "charset=latin1"}, {"username=\"bob\",", ""}, {"username=\"bob\"", "username=bob"},
            {"username=\"bob\"", "username=\"eve\""}, {"username=", "UserName="}, {"username=\"bob\"", "username=\"b\\ob\""}, {",realm", ", \t\r\n realm"},
            {",realm", " realm"}, {",realm", ",,,realm"}, {"realm=\"zk-sasl-md5\",", ""}, {"realm=\"zk-sasl-md5\"", "realm=\"x\""},
            {"realm=\"zk-sasl-md5\"", "realm=zk-sasl-md5"}, {"realm=\"zk-sasl-md5\"", "realm=\"zk-sasl-md5\",realm=\"zk-sasl-md5\""}, {"nonce=\"", "nonce=\"x"},
            {"nc=00000001", "nc=1"}, {"nc=00000001", "nc=00000002"}, {"nc=00000001", "nc=x"}, {"nc=00000001,", ""}, {"nc=00000001", "nc=+1"},
            {"maxbuf=65536,", ""}, {"maxbuf=65536", "maxbuf=x"}, {"maxbuf=65536", "maxbuf=-5"}, {"maxbuf=65536", "maxbuf=99999999999"}, {"qop=auth", "qop=auth-int"},
            {",qop=auth", ""}, {"qop=auth", "qop=\"auth\""}, {"qop=auth", "qop=AUTH"}, {"digest-uri=\"zookeeper/zk-sasl-md5\",", ""}, {"digest-uri=\"z", "digest-uri=\"Z"},
            {"digest-uri=\"zookeeper/", "digest-uri=\"x/"}, {"response=", "response=0"}, {"response=", "x=y,response="}, {"response=", "=y,response="},
            {"response=", "x,response="}, {"response=", "x y=z,response="}, {"response=", "x =z,response="}, {"response=", "x= z,response="},
            {"response=", "x=,response="}, {"response=", "x=\"a\"b,response="}, {"qop=auth", "qop=auth,x=\"a"}, {"qop=auth", "qop=auth,x=\"a\\"},
            {"qop=auth", "qop=auth,x="}, {"qop=auth", "qop=auth,x"}, {"qop=auth", "qop=auth,"}, {"cnonce=\"", "cnonce=\"x"}, {"qop=auth", "qop=auth,authzid=\"bob\""},
            {"cnonce=\"", "cnonce=\"\",cnonce=\""}, {"charset=", "  charset="}};
        for (String[] change : changes) {
            digest("bob", "bobsecret", null, sent -> sent.replace(change[0], change[1]));
        }
        digest("bob", "bobsecret", null, sent -> sent.toUpperCase());
        digest("bob", "bobsecret", null, sent -> sent + ",x=" + "y".repeat(4000));
        digest("bob", "bobsecret", null, sent -> "");
    }

    // Principals: rules, removal of host and realm, the principal, and its id, "unmapped" or "malformed"; which ACL ids are valid.

    static String id(String principal) {
        try {
            AuthorizeCallback callback = new AuthorizeCallback(principal, "nobody");
            new SaslServerCallbackHandler(Map.of()).handle(new Callback[] {callback});
            return callback.getAuthorizedID().equals("nobody") ? "unmapped" : "id " + callback.getAuthorizedID();
        } catch (Exception refused) {
            return "malformed";
        }
    }

    static void principals() throws Exception {
        String[] rules = {"DEFAULT", "RULE:[1:$1]", "RULE:[1:$1](a.*)s/a/b/g", "RULE:[1:$1](a.*)s/a/b/ DEFAULT", "RULE:[2:$1;$2](zk;h.*)s/;.*//DEFAULT",
            "RULE:[2:$1@$0](.*@OTHER)s/@.*//\nRULE:[1:$1@$0](.*@OTHER)s/@.*/-other/", "RULE:[1:$1@$0]", "RULE:[1:$0$1$](.*)s/(.)(.)/$2$1x/g", "  ", "", "RULE:[1:$3]",
            "RULE:[1:x](x)", "RULE:[2:$2](h.x)s/[.]/\\\\-/", "RULE:[1:$1](alice)s/^a|e$//g", "RULE", "RULE:[x:$1]", "DEFAULTRULE:[1:$1]", "RULE:[1:$1]s/a/", "RULE:[1:$1](", "default",
            "RULE:[1:$1](alice)s/b*/-/g", "RULE:[1:$1]s/l/$0$0/", "RULE:[1:$1]s/l/$1/"};
        String[] names = {"alice@TEST.LOCAL", "zk/h.x@TEST.LOCAL", "alice@OTHER", "zk/h.x@OTHER", "bob", "bob/h", "", "@", "a b", "a/b/c@R", "a@b@c", "a/b/c", "a/@TEST.LOCAL",
            "/h@TEST.LOCAL", "@TEST.LOCAL", "ünï@TEST.LOCAL"};
        for (String rule : rules) {
            System.setProperty("zookeeper.security.auth_to_local", rule);
            try {
                KerberosName.setConfiguration();
            } catch (RuntimeException refused) {
                line("rules", hex(rule), "refused", hex(String.valueOf(refused.getMessage())));
                continue;
            }
            line("rules", hex(rule), "taken", "");
            for (int removed = 0; removed < 4; removed++) {
                System.setProperty("zookeeper.kerberos.removeHostFromPrincipal", String.valueOf((removed & 1) != 0));
                System.setProperty("zookeeper.kerberos.removeRealmFromPrincipal", String.valueOf((removed & 2) != 0));
                for (String name : names) {
                    line("principal", hex(rule), String.valueOf(removed), hex(name), hex(id(name)));
                }
            }
        }
        for (String name : names) {
            boolean valid = true;
            try {
                new KerberosName(name);
            } catch (IllegalArgumentException refused) {
                valid = false;
            }
            line("acl", hex(name), String.valueOf(valid));
        }
    }

    public static void main(String[] args) throws Exception {
        System.setProperty("known", "yes");
        jaasFiles();
        digests();
        principals();
        OUT.flush();
    }
}
