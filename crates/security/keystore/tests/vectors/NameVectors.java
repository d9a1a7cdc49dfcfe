import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.Random;
import javax.security.auth.x500.X500Principal;

/** Writes what Java makes of subjects in DER form, and which texts it takes for names. See README.md. */
class NameVectors {
    static final Random RANDOM = new Random(15);
    static final HexFormat HEX = HexFormat.of();
    static final PrintStream OUT = new PrintStream(System.out, false, StandardCharsets.UTF_8);
    /** CN, C, L, ST, O, OU, STREET, DC, UID; serialNumber, emailAddress, title, 2.999.3. */
    static final String[] TYPES = {"550403", "550406", "550407", "550408", "55040a", "55040b", "550409", "0992268993f22c640119",
        "0992268993f22c640101", "550405", "2a864886f70d010901", "55040c", "883703"};
    static final int[] TAGS = {12, 12, 12, 19, 19, 20, 22, 27, 28, 30, 18, 26, 2, 4};
    static final String[] PIECES = {"a", "B7", " ", "  ", "\r", "\n", "\t", "\0", "\u0001", ",", "+", "=", "\"", "\\", "<", ">", ";", "#",
        "'", "/", "ü", "€", "😀", ".", "*"};
    static final String[] WORDS = {"CN", "cn", "Cn", "O", "OU", "E", "EMAILADDRESS", "EMAIL", "ST", "S", "T", "IP", "DNQ", "UID", "OID.2.5.4.3",
        "oid.1.2", "2.5.4.3", "1", "3.1", "1.40", "2.40", "1..2", "=", "=", "=", "=", "=", "=", ",", ";", "+", "\"", "\\", "\\,", "\\ ", "\\41", "\\zz",
        "\\#", "#", "#0c0161", "#0c", "#0cx", " ", " ", "a", "b c", "ü", "<", ">", "\n", "'", "\\\"", "\"a,b\"", "."};

    static byte[] element(int tag, byte[] body) {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.write(tag);
        if (body.length > 255) {
            out.write(0x82);
            out.write(body.length >> 8);
        } else if (body.length > 127) {
            out.write(0x81);
        }
        out.write(body.length);
        out.writeBytes(body);
        return out.toByteArray();
    }

    static byte[] value() {
        if (RANDOM.nextInt(8) == 0) {
            byte[] bytes = new byte[RANDOM.nextInt(6)];
            RANDOM.nextBytes(bytes);
            return bytes;
        }
        StringBuilder text = new StringBuilder();
        for (int i = RANDOM.nextInt(6); i > 0; i--) {
            text.append(PIECES[RANDOM.nextInt(PIECES.length)]);
        }
        return text.toString().getBytes(StandardCharsets.UTF_8);
    }

    static byte[] subject() {
        ByteArrayOutputStream parts = new ByteArrayOutputStream();
        for (int i = RANDOM.nextInt(5); i > 0; i--) {
            ByteArrayOutputStream attributes = new ByteArrayOutputStream();
            for (int j = RANDOM.nextInt(4) == 0 ? 2 : 1; j > 0; j--) {
                ByteArrayOutputStream attribute = new ByteArrayOutputStream();
                attribute.writeBytes(element(6, HEX.parseHex(TYPES[RANDOM.nextInt(TYPES.length)])));
                attribute.writeBytes(element(TAGS[RANDOM.nextInt(TAGS.length)], value()));
                attributes.writeBytes(element(0x30, attribute.toByteArray()));
            }
            parts.writeBytes(element(0x31, attributes.toByteArray()));
        }
        return element(0x30, parts.toByteArray());
    }

    static void subject(byte[] der) {
        String name;
        try {
            name = new X500Principal(der).getName();
        } catch (IllegalArgumentException refused) {
            return;
        }
        OUT.println("subject\t" + HEX.formatHex(der) + "\t" + HEX.formatHex(name.getBytes(StandardCharsets.UTF_8)));
    }

    static void text(String text) {
        boolean valid = true;
        try {
            new X500Principal(text);
        } catch (IllegalArgumentException refused) {
            valid = false;
        }
        OUT.println("text\t" + HEX.formatHex(text.getBytes(StandardCharsets.UTF_8)) + "\t" + valid);
    }

    public static void main(String[] args) {
        for (String der : new String[] {"3028310b3009060355040613024445310d300b060355040a0c0441636d65310a300806035504030c0178",
            "300e310c300a06035504030c03612362", "30123110300e06092a864886f70d010901160176", "300c310a300806035504050c0176",
            "3020311e300a060355040b0c034f70733010060a0992268993f22c6401010c027531", "300d310b3009060355040314024dfc", "3000"}) {
            subject(HEX.parseHex(der));
        }
        for (int i = 0; i < 250; i++) {
            subject(subject());
        }
        for (String text : new String[] {"", "a", "CN", "cn=a", "CN=a, O=b", "CN=a;O=b", "EMAILADDRESS=a@b", "E=a@b", "CN=", "CN=a,", ",CN=a"}) {
            text(text);
        }
        for (int i = 0; i < 400; i++) {
            StringBuilder text = new StringBuilder("CN=".substring(0, RANDOM.nextInt(4) == 0 ? 0 : 3));
            for (int j = 1 + RANDOM.nextInt(6); j > 0; j--) {
                text.append(WORDS[RANDOM.nextInt(WORDS.length)]);
            }
            text(text.toString());
        }
        OUT.flush();
    }
}
