import java.io.File;
import java.io.PrintStream;
import org.apache.zookeeper.server.SnapshotFormatter;
import org.apache.zookeeper.server.persistence.TxnLogToolkit;

/** Runs ZooKeeper's tools on many logs and snapshots in one JVM. FILE is printed to FILE.txt. */
public class PrintFiles {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            System.err.println("Reading " + file);
            try (PrintStream output = new PrintStream(file + ".txt", "UTF-8")) {
                System.setOut(output);
                if (new File(file).getName().startsWith("log.")) {
                    TxnLogToolkit.main(new String[] {file});
                } else {
                    SnapshotFormatter.main(new String[] {file});
                }
            }
        }
    }
}
