import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.nio.charset.StandardCharsets;
import java.util.Queue;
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

    /**
     * Waits until every queued event is printed. The thread that prints them is a daemon, so the end of
     * the JVM would otherwise cut off the last ones in some runs and not in others.
     */
    private static void awaitEvents() {
        try {
            Class<?> eventThread = Class.forName("org.apache.zookeeper.ClientCnxn$EventThread");
            Field queue = eventThread.getDeclaredField("waitingEvents");
            queue.setAccessible(true);
            for (Thread thread : Thread.getAllStackTraces().keySet()) {
                while (eventThread.isInstance(thread) && isBusy(thread, (Queue<?>) queue.get(thread))) {
                    thread.join(10);
                }
            }
        } catch (ReflectiveOperationException | InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    private static boolean isBusy(Thread thread, Queue<?> events) {
        return thread.isAlive() && (!events.isEmpty() || thread.getState() != Thread.State.WAITING);
    }

    public static void main(String[] args) throws Exception {
        install();
        Runtime.getRuntime().addShutdownHook(new Thread(WholeLines::awaitEvents));
        ZooKeeperMain.main(args);
    }
}
