// The clients of the fault matrix (docs/internals/fault-matrix.md). They report events; src/measurements/faults/measures.rs evaluates them.
//
// Usage: java Faults first_running_server host:port... Servers are numbered from 1. Prints "ready", and then "<ms> <event>",
// where a client is named by its first server and its session timeout in seconds. Input: "start" kills the dead holders and
// starts the clock, "idle" stops the writes of clients with timeouts below 120 s, "finish" waits for the recovery and prints
// "done", "burst server count bytes" creates znodes through that server's contender, "distance host:port host:port ms"
// sets the round trip from the clients of one server to another server, "holders timeout" adds a holder on each server and
// kills it at once, and any other line is copied to the output.

import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ConnectStringParser;
import org.apache.zookeeper.client.HostProvider;

public class Faults {
    static final int[] LIVE_TIMEOUTS_S = {4, 10, 30, 120};
    static final int[] DEAD_TIMEOUTS_S = {4, 12};
    static final int CONTENDER_TIMEOUT_S = 120;
    static final int WRITE_INTERVAL_MS = 500;
    static final int MIN_OUTAGE_MS = 150;
    static final int MAX_RECOVERY_MS = 40_000;

    /** When each writing client last had a write acknowledged, and under "all" any of them. */
    static final Map<String, Long> lastWrites = new ConcurrentHashMap<>();
    static final Map<String, DeadHolder> unreleased = new ConcurrentHashMap<>();
    static final Map<List<String>, Integer> roundTripsMs = new ConcurrentHashMap<>();
    static volatile long startMs;
    static volatile boolean isStarted;
    static long epoch;

    /** ZooKeeper's StaticHostProvider without the shuffle, so that every run fails over in the same order. */
    static class Ring implements HostProvider {
        final List<String> hosts;
        final List<InetSocketAddress> servers;
        volatile int next;
        int attempts;

        Ring(List<String> hosts) {
            this.hosts = hosts;
            servers = new ConnectStringParser(String.join(",", hosts)).getServerAddresses();
        }

        /** The round trip to the current server. A client stays on the site of its first one. */
        int roundTripMs() {
            return roundTripsMs.getOrDefault(List.of(hosts.get(0), hosts.get(next % size())), 0);
        }

        @Override
        public int size() {
            return servers.size();
        }

        @Override
        public InetSocketAddress next(long spinDelayMs) {
            if (isStarted && ++attempts % size() == 0) {
                sleep(spinDelayMs);
            }
            InetSocketAddress server = servers.get(isStarted ? ++next % size() : 0);
            // The TCP handshake and the connect request.
            sleep(2L * roundTripMs());
            return new InetSocketAddress(server.getHostString(), server.getPort());
        }

        @Override
        public void onConnected() {
            attempts = 0;
        }

        @Override
        public boolean updateServerList(Collection<InetSocketAddress> addresses, InetSocketAddress current) {
            return false;
        }
    }

    /** Dies as a killed process does: its socket is closed, and its session is not. */
    static class DeadHolder extends ZooKeeper {
        volatile long deathNanos;

        DeadHolder(String host, int timeoutS) throws IOException {
            super(host, timeoutS * 1000, event -> { });
        }

        void die() throws Exception {
            // The session timeout then counts from now, not from the last ping.
            exists("/", false);
            deathNanos = System.nanoTime();
            new Thread(cnxn::disconnect).start();
        }

        long deadForMs() {
            return (System.nanoTime() - deathNanos) / 1_000_000;
        }
    }

    static long now() {
        return isStarted ? System.nanoTime() / 1_000_000 - startMs : 0;
    }

    static void sleep(long ms) {
        try {
            Thread.sleep(ms);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    static synchronized void say(String event) {
        System.out.println(now() + " " + event);
    }

    static CuratorFramework connect(Ring ring, int timeoutS) throws InterruptedException {
        CuratorFramework client = CuratorFrameworkFactory.builder()
            .connectString(String.join(",", ring.hosts))
            .zookeeperFactory((all, timeoutMs, watcher, readOnly) -> new ZooKeeper(all, timeoutMs, watcher, readOnly, ring))
            .ensembleTracker(false)
            .defaultData(new byte[0])
            .sessionTimeoutMs(timeoutS * 1000)
            .connectionTimeoutMs(timeoutS * 1000)
            .retryPolicy(new RetryForever(100))
            .build();
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static void join(CuratorFramework client, String path, Runnable acquired, Runnable told) throws Exception {
        LeaderLatch latch = new LeaderLatch(client, path);
        latch.addListener(new LeaderLatchListener() {
            @Override
            public void isLeader() {
                acquired.run();
            }

            @Override
            public void notLeader() {
                told.run();
            }
        });
        latch.start();
        while (latch.getOurPath() == null) {
            sleep(1);
        }
    }

    static synchronized void endOutage(String name) {
        Long lastMs = lastWrites.replace(name, now());
        long outageMs = lastMs == null ? 0 : now() - lastMs;
        if (outageMs > MIN_OUTAGE_MS + (name.equals("all") ? 0 : WRITE_INTERVAL_MS)) {
            say("outage " + name + " " + outageMs);
        }
    }

    static synchronized void acknowledge(String name, long zxid) {
        endOutage(name);
        endOutage("all");
        if (zxid >> 32 > epoch) {
            say((epoch == 0 ? "epoch" : "election") + " all " + (zxid >> 32));
            epoch = zxid >> 32;
        }
    }

    static void write(String name, CuratorFramework client, Ring ring, int phaseMs) {
        while (lastWrites.containsKey(name)) {
            sleep(WRITE_INTERVAL_MS - Math.floorMod(System.nanoTime() / 1_000_000 + phaseMs, WRITE_INTERVAL_MS));
            try {
                long zxid = client.getZookeeperClient().getZooKeeper().setData("/", new byte[8], -1).getMzxid();
                sleep(ring.roundTripMs());
                acknowledge(name, zxid);
            } catch (Exception e) {
                // A failed write prolongs the outage.
            }
        }
    }

    static void startLive(String name, Ring ring, int timeoutS, Map<Integer, CuratorFramework> contenders) throws Exception {
        CuratorFramework client = connect(ring, timeoutS);
        client.getConnectionStateListenable().addListener((ignored, state) -> say(state + " " + name));
        for (var contender : contenders.entrySet()) {
            String path = "/live/" + name + "/" + contender.getKey();
            String lock = name + " " + contender.getKey();
            for (CuratorFramework candidate : List.of(client, contender.getValue())) {
                join(candidate, path, () -> say("acquired " + lock), () -> say("told " + lock));
            }
        }
        lastWrites.put(name, 0L);
        // Spreads the writes of twelve clients over the interval.
        int phaseMs = lastWrites.size() * WRITE_INTERVAL_MS * 5 / 12;
        new Thread(() -> write(name, client, ring, phaseMs)).start();
    }

    static void startDead(String name, DeadHolder holder, Map<Integer, CuratorFramework> contenders) throws Exception {
        unreleased.put(name, holder);
        for (var contender : contenders.entrySet()) {
            String path = "/dead/" + name + "/" + contender.getKey();
            ZKPaths.mkdirs(holder, path);
            holder.create(path + "/latch-", new byte[0], ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL_SEQUENTIAL);
            join(contender.getValue(), path, () -> {
                if (unreleased.remove(name) != null) {
                    say("released " + name + " " + holder.deadForMs());
                }
            }, () -> { });
        }
    }

    static void burst(CuratorFramework client, int count, int bytes) throws Exception {
        ZooKeeper zooKeeper = client.getZookeeperClient().getZooKeeper();
        for (int i = 0; i < count; i++) {
            zooKeeper.create("/burst-", new byte[bytes], ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_SEQUENTIAL,
                (code, path, context, name, stat) -> {
                    if (code == 0) {
                        acknowledge("all", stat.getMzxid());
                    }
                }, null);
        }
    }

    static void finish() {
        long since = now();
        while (now() < since + MAX_RECOVERY_MS && !(unreleased.isEmpty() && Collections.min(lastWrites.values()) > now() - 1000)) {
            sleep(100);
        }
        lastWrites.keySet().forEach(Faults::endOutage);
        unreleased.forEach((name, holder) -> say("unreleased " + name + " " + holder.deadForMs()));
        System.out.println("done");
    }

    static void run(int firstRunning, List<String> hosts) throws Exception {
        lastWrites.put("all", 0L);
        Map<Integer, CuratorFramework> contenders = new TreeMap<>();
        for (int server = firstRunning; server <= hosts.size(); server++) {
            contenders.put(server, connect(new Ring(List.of(hosts.get(server - 1))), CONTENDER_TIMEOUT_S));
        }
        List<DeadHolder> holders = new ArrayList<>();
        for (int server : contenders.keySet()) {
            List<String> order = new ArrayList<>(hosts);
            Collections.rotate(order, 1 - server);
            for (int timeoutS : LIVE_TIMEOUTS_S) {
                startLive(server + "/" + timeoutS, new Ring(order), timeoutS, contenders);
            }
            for (int timeoutS : DEAD_TIMEOUTS_S) {
                DeadHolder holder = new DeadHolder(order.get(0), timeoutS);
                startDead(server + "/" + timeoutS, holder, contenders);
                holders.add(holder);
            }
        }
        System.out.println("ready");
        for (Scanner input = new Scanner(System.in); input.hasNextLine();) {
            String line = input.nextLine();
            if (line.equals("start")) {
                for (DeadHolder holder : holders) {
                    holder.die();
                }
                startMs = System.nanoTime() / 1_000_000;
                isStarted = true;
                say("started " + Instant.now());
            } else if (line.startsWith("holders ")) {
                int timeoutS = Integer.parseInt(line.split(" ")[1]);
                for (int server : contenders.keySet()) {
                    DeadHolder holder = new DeadHolder(hosts.get(server - 1), timeoutS);
                    startDead(server + "/" + timeoutS, holder, contenders);
                    holder.die();
                }
            } else if (line.equals("idle")) {
                lastWrites.keySet().removeIf(name -> !name.equals("all") && !name.endsWith("/120"));
            } else if (line.startsWith("burst ")) {
                int[] values = Arrays.stream(line.split(" ")).skip(1).mapToInt(Integer::parseInt).toArray();
                burst(contenders.get(values[0]), values[1], values[2]);
            } else if (line.startsWith("distance ")) {
                String[] words = line.split(" ");
                roundTripsMs.put(List.of(words[1], words[2]), Integer.parseInt(words[3]));
            } else if (line.equals("finish")) {
                finish();
            } else {
                say(line);
            }
        }
    }

    public static void main(String[] arguments) {
        try {
            run(Integer.parseInt(arguments[0]), Arrays.asList(arguments).subList(1, arguments.length));
        } catch (Exception e) {
            e.printStackTrace(System.out);
            Runtime.getRuntime().halt(1);
        }
        Runtime.getRuntime().halt(0);
    }
}
