import org.apache.zookeeper.server.quorum.CommitProcessor;
import org.apache.zookeeper.server.quorum.QuorumPeerMain;

/**
 * Runs ZooKeeper 3.8.0 or older and wakes its CommitProcessor five times a second.
 *
 * That thread looks at its queues before it takes the monitor on which it waits. A request that
 * arrives in between is not served until the next one wakes the thread. A real client's ping does
 * that, but the tests' connections send none, and would wait until some session expires. The thread
 * looks at its queues again after each wake-up, so a needless one changes nothing.
 */
public class WakingMain {
    private static void keepWaking() {
        Thread[] threads = new Thread[4096];
        try {
            while (true) {
                Thread.sleep(200);
                for (int at = Thread.enumerate(threads) - 1; at >= 0; at--) {
                    if (threads[at] instanceof CommitProcessor) {
                        synchronized (threads[at]) {
                            threads[at].notifyAll();
                        }
                    }
                }
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    public static void main(String[] args) {
        Thread waker = new Thread(WakingMain::keepWaking, "Waker");
        waker.setDaemon(true);
        waker.start();
        QuorumPeerMain.main(args);
    }
}
