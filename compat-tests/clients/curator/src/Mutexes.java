// Contends for the InterProcessMutex /mutex with one client for each argument, which names its server.
//
// Usage: java Mutexes host... Client N logs in as digest user clientN, and joins after client N - 1. Prints "session <id>"
// for each, and "ready" when the first holds the lock and the others wait. Runs until its input ends.

import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

public class Mutexes {
    public static void main(String[] hosts) throws Exception {
        for (int number = 0; number < hosts.length; number++) {
            CuratorFramework client = CuratorFrameworkFactory.builder()
                .connectString(hosts[number])
                .ensembleTracker(false)
                .authorization("digest", ("client" + number + ":password").getBytes())
                .retryPolicy(new RetryForever(100))
                .build();
            client.start();
            client.blockUntilConnected();
            InterProcessMutex mutex = new InterProcessMutex(client, "/mutex");
            if (number == 0) {
                mutex.acquire();
            } else {
                new Thread(() -> {
                    try {
                        mutex.acquire();
                        new CountDownLatch(1).await();
                    } catch (Exception failure) {
                        failure.printStackTrace();
                    }
                }).start();
            }
            while (mutex.getParticipantNodes().size() <= number) {
                Thread.sleep(10);
            }
            System.out.printf("session 0x%x%n", client.getZookeeperClient().getZooKeeper().getSessionId());
        }
        System.out.println("ready");
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }
}
