import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import org.apache.zookeeper.ZooKeeperMain;

/**
 * Runs zkCli with a standard output that takes only whole lines from each thread. zkCli prints a
 * list name by name, while another thread prints events, which would otherwise land inside that line.
 */
public class WholeLines extends OutputStream {
    private final PrintStream out = System.out;
    private final ThreadLocal<ByteArrayOutputStream> line = ThreadLocal.withInitial(ByteArrayOutputStream::new);

    static void install() {
        System.setOut(new PrintStream(new WholeLines(), true, StandardCharsets.UTF_8));
    }

    @Override
    public void write(int value) throws IOException {
        ByteArrayOutputStream begun = line.get();
        begun.write(value);
        if (value == '\n') {
            begun.writeTo(out);
            out.flush();
            begun.reset();
        }
    }

    public static void main(String[] args) throws Exception {
        install();
        ZooKeeperMain.main(args);
    }
}
