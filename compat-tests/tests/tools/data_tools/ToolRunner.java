import java.io.BufferedOutputStream;
import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import org.apache.zookeeper.util.ServiceUtils;

/**
 * Runs one of ZooKeeper's tools for each input line (class and arguments, separated by tabs), and
 * prints its exit code. The tool's streams are the files stdin, stdout and stderr in args[0].
 */
public class ToolRunner {
    /** Replaces the exit of the JVM. */
    private static final class Exit extends Error {
        final int code;

        Exit(int code) {
            this.code = code;
        }
    }

    public static void main(String[] args) throws Exception {
        ServiceUtils.setSystemExitProcedure(code -> {
            throw new Exit(code);
        });
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            System.out.flush();
            System.err.flush();
        }));
        Path streams = Path.of(args[0]);
        BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
        PrintStream exitCodes = System.out;
        for (String line; (line = requests.readLine()) != null; ) {
            System.setIn(new ByteArrayInputStream(Files.readAllBytes(streams.resolve("stdin"))));
            System.setOut(create(streams.resolve("stdout")));
            System.setErr(create(streams.resolve("stderr")));
            int code = run(line.split("\t", -1));
            System.out.close();
            System.err.close();
            exitCodes.println("exit " + code);
        }
    }

    private static PrintStream create(Path file) throws IOException {
        return new PrintStream(new BufferedOutputStream(Files.newOutputStream(file)));
    }

    private static int run(String[] command) throws ReflectiveOperationException {
        Object arguments = Arrays.copyOfRange(command, 1, command.length);
        try {
            Class.forName(command[0]).getMethod("main", String[].class).invoke(null, arguments);
            return 0;
        } catch (InvocationTargetException thrown) {
            if (thrown.getCause() instanceof Exit) {
                return ((Exit) thrown.getCause()).code;
            }
            System.err.println("Exception in thread \"main\" " + thrown.getCause());
            return 1;
        }
    }
}
