// Offers the JMX beans of ZooKeeper's Java server for an Oxkeeper server, for jmxterm, jconsole and monitoring that reads them.
// It asks the AdminServer whenever an attribute is read. It needs a JDK, 11 or newer, and no compilation:
//
//     java ZooKeeperJmx.java [AdminServer, default http://localhost:8080] [port for JMX, default 9010]
//
// Every account on this machine reaches the port without a login, so it offers nothing but what the AdminServer's commands give to anybody.

import java.io.IOException;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.rmi.registry.LocateRegistry;
import java.rmi.server.RMIServerSocketFactory;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.management.Attribute;
import javax.management.AttributeList;
import javax.management.AttributeNotFoundException;
import javax.management.DynamicMBean;
import javax.management.MBeanAttributeInfo;
import javax.management.MBeanException;
import javax.management.MBeanInfo;
import javax.management.MBeanOperationInfo;
import javax.management.MBeanServer;
import javax.management.MBeanServerFactory;
import javax.management.ObjectName;
import javax.management.remote.JMXConnectorServerFactory;
import javax.management.remote.JMXServiceURL;

public class ZooKeeperJmx {
    private static final HttpClient CLIENT = HttpClient.newBuilder().connectTimeout(Duration.ofSeconds(3)).build();
    /** What clients may call. Creating a bean would let them run code as this program's user. */
    private static final Set<String> ALLOWED = Set.of("getAttribute", "getAttributes", "setAttribute", "setAttributes", "invoke", "getMBeanInfo", "getMBeanCount",
        "getDomains", "getDefaultDomain", "getObjectInstance", "queryNames", "queryMBeans", "isRegistered", "isInstanceOf", "addNotificationListener",
        "removeNotificationListener", "getClassLoader", "getClassLoaderFor", "getClassLoaderRepository", "equals", "hashCode", "toString");
    /** The classes that clients may send. */
    private static final String CLASSES = "maxdepth=20;maxarray=100000;java.lang.*;java.util.*;java.rmi.MarshalledObject;javax.security.auth.Subject;"
        + "!javax.management.BadAttributeValueExpException;javax.management.*;javax.management.relation.MBeanServerNotificationFilter;!*";
    private static String admin;

    public static void main(String[] arguments) throws Exception {
        admin = arguments.length > 0 ? arguments[0] : "http://localhost:8080";
        int port = arguments.length > 1 ? Integer.parseInt(arguments[1]) : 9010;
        // The platform's server would offer the commands of this JVM, too.
        MBeanServer beans = MBeanServerFactory.newMBeanServer();
        register(beans);
        System.setProperty("java.rmi.server.hostname", "localhost");
        RMIServerSocketFactory loopback = number -> new ServerSocket(number, 50, InetAddress.getLoopbackAddress());
        LocateRegistry.createRegistry(port, null, loopback);
        JMXServiceURL url = new JMXServiceURL("service:jmx:rmi://localhost:" + port + "/jndi/rmi://localhost:" + port + "/jmxrmi");
        Map<String, Object> options = Map.of("jmx.remote.rmi.server.socket.factory", loopback, "jmx.remote.rmi.server.serial.filter.pattern", CLASSES,
            "jmx.remote.rmi.server.credentials.filter.pattern", "java.lang.String;!*");
        JMXConnectorServerFactory.newJMXConnectorServer(url, options, guarded(beans)).start();
        System.out.println("The beans of " + admin + " are at localhost:" + port);
        Thread.currentThread().join();
    }

    private static MBeanServer guarded(MBeanServer beans) {
        return (MBeanServer) Proxy.newProxyInstance(ZooKeeperJmx.class.getClassLoader(), new Class<?>[] {MBeanServer.class}, (proxy, method, arguments) -> {
            if (!ALLOWED.contains(method.getName())) throw new SecurityException(method.getName() + " is not allowed");
            try {
                return method.invoke(beans, arguments);
            } catch (InvocationTargetException failure) {
                throw failure.getCause();
            }
        });
    }

    /** The names are those of Java's server. The role of a member is part of them, so they are made anew when it changes. */
    private static void register(MBeanServer beans) throws Exception {
        String domain = "org.apache.ZooKeeperService:";
        String state = text("server_stats", "server_state");
        if (state.equals("standalone")) {
            String server = domain + "name0=StandaloneServer_port" + text("configuration", "client_port");
            beans.registerMBean(server(), new ObjectName(server));
            beans.registerMBean(tree(), new ObjectName(server + ",name1=InMemoryDataTree"));
            return;
        }
        String id = text("configuration", "server_id");
        String member = domain + "name0=ReplicatedServer_id" + id;
        beans.registerMBean(new Bean().add("Name", String.class, () -> "ReplicatedServer_id" + id).add("QuorumSize", int.class, () -> (int) number("monitor", "quorum_size")),
            new ObjectName(member));
        String peer = member + ",name1=replica." + id;
        beans.registerMBean(new Bean().add("Name", String.class, () -> "replica." + id).add("State", String.class, () -> text("monitor", "peer_state")), new ObjectName(peer));
        String role = peer + ",name2=" + state.substring(0, 1).toUpperCase() + state.substring(1);
        beans.registerMBean(server(), new ObjectName(role));
        beans.registerMBean(tree(), new ObjectName(role + ",name3=InMemoryDataTree"));
        Thread watch = new Thread(() -> followRole(beans, state));
        watch.setDaemon(true);
        watch.start();
    }

    private static void followRole(MBeanServer beans, String before) {
        while (true) {
            try {
                Thread.sleep(5000);
                if (!text("server_stats", "server_state").equals(before)) {
                    for (ObjectName name : beans.queryNames(new ObjectName("org.apache.ZooKeeperService:*"), null)) beans.unregisterMBean(name);
                    register(beans);
                    return;
                }
            } catch (Exception noLeader) {
                // The last beans stay, and say why they have no values.
            }
        }
    }

    private static Bean server() {
        return new Bean()
            .add("ClientPort", String.class, () -> "0.0.0.0:" + text("configuration", "client_port"))
            .add("Version", String.class, () -> text("server_stats", "version"))
            .add("MinRequestLatency", long.class, () -> (long) number("server_stats", "min_latency"))
            .add("AvgRequestLatency", double.class, () -> number("server_stats", "avg_latency"))
            .add("MaxRequestLatency", long.class, () -> (long) number("server_stats", "max_latency"))
            .add("PacketsReceived", long.class, () -> (long) number("server_stats", "packets_received"))
            .add("PacketsSent", long.class, () -> (long) number("server_stats", "packets_sent"))
            .add("OutstandingRequests", long.class, () -> (long) number("server_stats", "outstanding_requests"))
            .add("NumAliveConnections", long.class, () -> (long) number("server_stats", "num_alive_client_connections"))
            .add("FsyncThresholdExceedCount", long.class, () -> (long) number("server_stats", "fsync_threshold_exceed_count"))
            .add("AuthFailedCount", long.class, () -> (long) number("server_stats", "auth_failed_count"))
            .add("DataDirSize", long.class, () -> (long) number("server_stats", "data_dir_size"))
            .add("LogDirSize", long.class, () -> (long) number("server_stats", "log_dir_size"))
            .add("TickTime", int.class, () -> (int) number("configuration", "tick_time"))
            .add("MaxClientCnxnsPerHost", int.class, () -> (int) number("configuration", "max_client_cnxns"))
            .add("MinSessionTimeout", int.class, () -> (int) number("configuration", "min_session_timeout"))
            .add("MaxSessionTimeout", int.class, () -> (int) number("configuration", "max_session_timeout"))
            .operation("resetStatistics", void.class, () -> {
                ask("stat_reset");
                return null;
            });
    }

    private static Bean tree() {
        return new Bean()
            .add("NodeCount", int.class, () -> (int) number("server_stats", "node_count"))
            .add("LastZxid", String.class, () -> "0x" + Long.toHexString((long) number("server_stats", "last_processed_zxid")))
            .add("WatchCount", int.class, () -> (int) number("watch_summary", "num_total_watches"))
            .operation("approximateDataSize", long.class, () -> (long) number("monitor", "approximate_data_size"))
            .operation("countEphemerals", int.class, () -> (int) number("monitor", "ephemerals_count"));
    }

    private static double number(String command, String key) throws IOException, InterruptedException {
        return Double.parseDouble(text(command, key));
    }

    private static String ask(String command) throws IOException, InterruptedException {
        HttpRequest request = HttpRequest.newBuilder(URI.create(admin + "/commands/" + command)).timeout(Duration.ofSeconds(3)).build();
        return CLIENT.send(request, HttpResponse.BodyHandlers.ofString()).body();
    }

    /** Returns a field of an answer. Each name occurs once in the answers that are asked for. */
    private static String text(String command, String key) throws IOException, InterruptedException {
        String answer = ask(command);
        Matcher field = Pattern.compile("\"" + key + "\"\\s*:\\s*\"?([^\",}\\s][^\",}\\n]*)").matcher(answer);
        if (!field.find()) throw new IOException(admin + "/commands/" + command + " has no " + key + ": " + answer);
        return field.group(1).trim();
    }

    /** A bean whose attributes are read when they are asked for. */
    private static class Bean implements DynamicMBean {
        private final Map<String, Callable<Object>> values = new LinkedHashMap<>();
        private final Map<String, Class<?>> types = new LinkedHashMap<>();
        private final Map<String, Callable<Object>> operations = new LinkedHashMap<>();

        Bean add(String name, Class<?> type, Callable<Object> value) {
            values.put(name, value);
            types.put(name, type);
            return this;
        }

        Bean operation(String name, Class<?> type, Callable<Object> action) {
            operations.put(name, action);
            types.put(name, type);
            return this;
        }

        @Override
        public Object getAttribute(String name) throws AttributeNotFoundException, MBeanException {
            Callable<Object> value = values.get(name);
            if (value == null) throw new AttributeNotFoundException(name);
            try {
                return value.call();
            } catch (Exception cause) {
                throw new MBeanException(cause);
            }
        }

        @Override
        public AttributeList getAttributes(String[] names) {
            AttributeList found = new AttributeList();
            for (String name : names) {
                try {
                    found.add(new Attribute(name, getAttribute(name)));
                } catch (AttributeNotFoundException | MBeanException missing) {
                    // JMX leaves out what cannot be read.
                }
            }
            return found;
        }

        @Override
        public void setAttribute(Attribute attribute) throws AttributeNotFoundException {
            throw new AttributeNotFoundException(attribute.getName() + " cannot be changed");
        }

        @Override
        public AttributeList setAttributes(AttributeList attributes) {
            return new AttributeList();
        }

        @Override
        public Object invoke(String name, Object[] parameters, String[] signature) throws MBeanException {
            try {
                return operations.get(name).call();
            } catch (Exception cause) {
                throw new MBeanException(cause, name);
            }
        }

        @Override
        public MBeanInfo getMBeanInfo() {
            MBeanAttributeInfo[] attributes = values.keySet().stream()
                .map(name -> new MBeanAttributeInfo(name, types.get(name).getName(), name, true, false, false))
                .toArray(MBeanAttributeInfo[]::new);
            MBeanOperationInfo[] actions = operations.keySet().stream()
                .map(name -> new MBeanOperationInfo(name, name, null, types.get(name).getName(), MBeanOperationInfo.ACTION))
                .toArray(MBeanOperationInfo[]::new);
            return new MBeanInfo(Bean.class.getName(), "An Oxkeeper server", attributes, null, actions, null);
        }
    }
}
