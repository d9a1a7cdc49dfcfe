// Holds one LeaderLatch through each server, with a contender waiting behind it, and prints who leads.
//
// Usage: java Latches timeout_ms contender_hosts holder_host... Each holder knows only its own server, and the latches are
// numbered in the order of the holders. Prints "ready" when all contenders wait, and "<ms> <latch> <holder|contender>
// <acquired|told>" whenever one of them begins or ceases to lead. Runs until its input ends.

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryForever;

public class Latches {
    /** The contenders' session must outlast every election. */
    static final int CONTENDER_TIMEOUT_MS = 40_000;

    static synchronized void say(int latch, String role, String event) {
        System.out.println(System.nanoTime() / 1_000_000 + " " + latch + " " + role + " " + event);
    }

    static CuratorFramework connect(String hosts, int timeoutMs) throws InterruptedException {
        CuratorFramework client = CuratorFrameworkFactory.builder()
            .connectString(hosts)
            .ensembleTracker(false)
            .sessionTimeoutMs(timeoutMs)
            .connectionTimeoutMs(timeoutMs)
            .retryPolicy(new RetryForever(100))
            .build();
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static LeaderLatch join(CuratorFramework client, int number, String role) throws Exception {
        LeaderLatch latch = new LeaderLatch(client, "/curator/" + number);
        latch.addListener(new LeaderLatchListener() {
            @Override
            public void isLeader() {
                say(number, role, "acquired");
            }

            @Override
            public void notLeader() {
                say(number, role, "told");
            }
        });
        latch.start();
        return latch;
    }

    public static void main(String[] arguments) throws Exception {
        CuratorFramework contender = connect(arguments[1], CONTENDER_TIMEOUT_MS);
        for (int number = 0; number < arguments.length - 2; number++) {
            join(connect(arguments[number + 2], Integer.parseInt(arguments[0])), number, "holder").await();
            LeaderLatch waiting = join(contender, number, "contender");
            while (waiting.getOurPath() == null) {
                Thread.sleep(10);
            }
        }
        System.out.println("ready");
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }
}
