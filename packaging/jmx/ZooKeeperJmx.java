// Offers the JMX beans of ZooKeeper's Java server for an Oxkeeper server, for jmxterm, jconsole and
// monitoring that reads them. It needs a JDK, 11 or newer, and no compilation:
//
//     java ZooKeeperJmx.java [AdminServer, default http://localhost:8080] [port for JMX, default 9010]
//
// It keeps no state of its own: for each call it asks the AdminServer's /api/beans, with the user
// and password of the JMX client if that gave any. So the server decides who sees the beans, and
// the bridge can start before the server does.
//
// Attributes are read-only, and the only operations are resetStatistics, approximateDataSize and
// countEphemerals. The beans of followers and observers lack LastQueuedZxid, QuorumAddress and
// LearnerMaster. TxnLogElapsedSyncTime is the mean fsync time, not the latest, and StartTime is
// always the server's start time. Leader is false during an election, and ResponseCachingEnabled is
// always false. Attributes for options that Oxkeeper ignores show their configured value.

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
import java.rmi.registry.Registry;
import java.rmi.server.RMIServerSocketFactory;
import java.time.Duration;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import javax.management.Attribute;
import javax.management.AttributeList;
import javax.management.AttributeNotFoundException;
import javax.management.DynamicMBean;
import javax.management.JMException;
import javax.management.MBeanAttributeInfo;
import javax.management.MBeanInfo;
import javax.management.MBeanOperationInfo;
import javax.management.MBeanServer;
import javax.management.MBeanServerFactory;
import javax.management.ObjectName;
import javax.management.ReflectionException;
import javax.management.remote.JMXServiceURL;
import javax.management.remote.rmi.RMIConnection;
import javax.management.remote.rmi.RMIConnectorServer;
import javax.management.remote.rmi.RMIJRMPServerImpl;

public class ZooKeeperJmx {
    private static final Duration TIMEOUT = Duration.ofSeconds(5);
    private static final HttpClient CLIENT = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).connectTimeout(TIMEOUT).build();
    /** The calls that show or change something, each of which asks the server first. */
    private static final Set<String> ASKING = Set.of("getAttribute", "getAttributes", "invoke", "getMBeanInfo", "getMBeanCount", "getDomains",
        "getObjectInstance", "queryNames", "queryMBeans", "isRegistered");
    /** The other calls that clients may make. Creating a bean would let them run code as this program's user. */
    private static final Set<String> HARMLESS = Set.of("setAttribute", "setAttributes", "getDefaultDomain", "isInstanceOf", "addNotificationListener",
        "removeNotificationListener", "getClassLoader", "getClassLoaderFor", "getClassLoaderRepository", "equals", "hashCode", "toString");
    /** The classes that clients may send. */
    private static final String CLASSES = "maxdepth=20;maxarray=100000;java.lang.*;java.util.*;java.rmi.MarshalledObject;javax.security.auth.Subject;"
        + "!javax.management.BadAttributeValueExpException;javax.management.*;javax.management.relation.MBeanServerNotificationFilter;!*";
    private static final String RESET = "resetStatistics";

    /** The platform's MBeanServer would offer the commands of this JVM, too. */
    private static final MBeanServer BEANS = MBeanServerFactory.newMBeanServer();
    private static final Map<ObjectName, Bean> REGISTERED = new HashMap<>();
    private static String admin;

    public static void main(String[] arguments) throws Exception {
        admin = arguments.length > 0 ? arguments[0].replaceFirst("/+$", "") : "http://localhost:8080";
        String number = arguments.length > 1 ? arguments[1] : "9010";
        if (!admin.matches("https?://\\S+") || !number.matches("[1-9][0-9]{0,4}") || Integer.parseInt(number) > 65535) {
            System.err.println("Usage: java ZooKeeperJmx.java [AdminServer, such as http://localhost:8080] [port for JMX, such as 9010]");
            System.exit(2);
        }
        int port = Integer.parseInt(number);
        System.setProperty("java.rmi.server.hostname", "localhost");
        // A registry lets every local account put another object under a name, which would then get
        // the passwords of clients. With this filter it accepts no object.
        System.setProperty("sun.rmi.registry.registryFilter", "!*");
        RMIServerSocketFactory loopback = wanted -> new ServerSocket(wanted, 50, InetAddress.getLoopbackAddress());
        Registry registry = LocateRegistry.createRegistry(port, null, loopback);
        Map<String, Object> options = Map.of("jmx.remote.rmi.server.serial.filter.pattern", CLASSES,
            "jmx.remote.rmi.server.credentials.filter.pattern", "java.lang.String;!*");
        RMIJRMPServerImpl server = new RMIJRMPServerImpl(port, null, loopback, options) {
            /** A connection keeps the MBeanServer that is set while it is made. That one carries its login. */
            @Override
            public RMIConnection newClient(Object credentials) throws IOException {
                String login = login(credentials);
                refresh(login);
                synchronized (this) {
                    setMBeanServer(guarded(login));
                    try {
                        return super.newClient(credentials);
                    } finally {
                        // Notifications of new and removed beans are taken from this one.
                        setMBeanServer(BEANS);
                    }
                }
            }
        };
        new RMIConnectorServer(new JMXServiceURL("rmi", "localhost", port), options, server, BEANS).start();
        registry.bind("jmxrmi", server.toStub());
        System.out.println("Serving the MBeans of " + admin + " at localhost:" + port);
        while (true) {
            // Any local account can also remove the name.
            Thread.sleep(1000);
            registry.rebind("jmxrmi", server.toStub());
        }
    }

    /** Returns the field Authorization for the user and password of a JMX client, or null without them. */
    private static String login(Object credentials) {
        if (!(credentials instanceof String[]) || ((String[]) credentials).length != 2) return null;
        String[] given = (String[]) credentials;
        if (given[0] == null || given[0].isEmpty()) return null;
        String login = "digest " + given[0] + ":" + given[1];
        if (!login.matches("[ -~]*")) throw new SecurityException("User and password must be printable ASCII");
        return login;
    }

    private static MBeanServer guarded(String login) {
        return (MBeanServer) Proxy.newProxyInstance(ZooKeeperJmx.class.getClassLoader(), new Class<?>[] {MBeanServer.class}, (proxy, method, arguments) -> {
            if (!ASKING.contains(method.getName()) && !HARMLESS.contains(method.getName())) throw new SecurityException(method.getName() + " is not allowed");
            try {
                if (ASKING.contains(method.getName())) refresh(login);
                Object result = method.invoke(BEANS, arguments);
                if (method.getName().equals("invoke") && RESET.equals(arguments[1])) ask("/commands/stat_reset", login);
                return result;
            } catch (IOException failure) {
                throw new IllegalStateException(failure.getMessage());
            } catch (InvocationTargetException failure) {
                throw failure.getCause();
            }
        });
    }

    /** Takes over the beans as the server has them now. The role of a member is a part of their names, so they come and go. */
    private static synchronized void refresh(String login) throws IOException {
        Map<ObjectName, Map<String, Field>> found = new LinkedHashMap<>();
        try {
            for (String line : (Iterable<String>) ask("/api/beans", login).lines()::iterator) {
                String[] parts = line.split("\t", 4);
                if (parts.length < 4) throw new IOException(admin + " is not the AdminServer of an Oxkeeper server");
                ObjectName name = new ObjectName("org.apache.ZooKeeperService:" + parts[0]);
                found.computeIfAbsent(name, any -> new LinkedHashMap<>()).put(parts[1], new Field(parts[2], parts[3]));
            }
            for (ObjectName name : Set.copyOf(REGISTERED.keySet())) {
                if (found.containsKey(name)) continue;
                REGISTERED.remove(name);
                BEANS.unregisterMBean(name);
            }
            for (Map.Entry<ObjectName, Map<String, Field>> entry : found.entrySet()) {
                Map<String, Field> fields = entry.getValue();
                if (fields.containsKey("PacketsReceived")) fields.put(RESET + "()", new Field("void", ""));
                Bean bean = REGISTERED.computeIfAbsent(entry.getKey(), any -> new Bean());
                bean.fields = fields;
                if (!BEANS.isRegistered(entry.getKey())) BEANS.registerMBean(bean, entry.getKey());
            }
        } catch (JMException | NumberFormatException failure) {
            throw new IOException(admin + "/api/beans cannot be read: " + failure);
        }
    }

    private static String ask(String path, String login) throws IOException {
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(admin + path)).timeout(TIMEOUT);
        if (login != null) request.header("Authorization", login);
        HttpResponse<String> answer;
        try {
            answer = CLIENT.send(request.build(), HttpResponse.BodyHandlers.ofString());
        } catch (IOException | InterruptedException failure) {
            // Without its cause, whose class the client may not have.
            throw new IOException(admin + " does not answer. Is the server running, and is this its AdminServer? " + failure);
        }
        int status = answer.statusCode();
        if (status == 401 || status == 403) throw new SecurityException(answer.body());
        if (status == 404) throw new IOException(admin + " has no " + path + ": the server must run Oxkeeper, at least the version of this bridge");
        if (status != 200) throw new IOException(admin + path + ": " + answer.body());
        return answer.body();
    }

    /** The value of an attribute, or the result of an operation. */
    private static class Field {
        final String type;
        final Object value;

        Field(String type, String text) {
            this.type = type.equals("String") ? String.class.getName() : type;
            switch (type) {
                case "int": value = (int) Long.parseLong(text); break;
                case "long": value = Long.valueOf(text); break;
                case "double": value = Double.valueOf(text); break;
                case "boolean": value = Boolean.valueOf(text); break;
                case "void": value = null; break;
                default: value = text.replace("\\n", "\n");
            }
        }
    }

    /** A bean whose attributes can only be read. The names of its operations end with (). */
    private static class Bean implements DynamicMBean {
        volatile Map<String, Field> fields;

        @Override
        public Object getAttribute(String name) throws AttributeNotFoundException {
            Field field = fields.get(name);
            if (field == null || name.endsWith("()")) throw new AttributeNotFoundException(name);
            return field.value;
        }

        @Override
        public AttributeList getAttributes(String[] names) {
            AttributeList found = new AttributeList();
            for (String name : names) {
                try {
                    found.add(new Attribute(name, getAttribute(name)));
                } catch (AttributeNotFoundException missing) {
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
        public Object invoke(String name, Object[] parameters, String[] signature) throws ReflectionException {
            Field field = fields.get(name + "()");
            if (field == null) throw new ReflectionException(new NoSuchMethodException(name));
            return field.value;
        }

        @Override
        public MBeanInfo getMBeanInfo() {
            Set<Map.Entry<String, Field>> all = fields.entrySet();
            MBeanAttributeInfo[] attributes = all.stream().filter(field -> !field.getKey().endsWith("()"))
                .map(field -> new MBeanAttributeInfo(field.getKey(), field.getValue().type, field.getKey(), true, false, false))
                .toArray(MBeanAttributeInfo[]::new);
            MBeanOperationInfo[] operations = all.stream().filter(field -> field.getKey().endsWith("()"))
                .map(field -> new MBeanOperationInfo(field.getKey().replace("()", ""), field.getKey(), null, field.getValue().type, MBeanOperationInfo.ACTION))
                .toArray(MBeanOperationInfo[]::new);
            return new MBeanInfo(Bean.class.getName(), "An Oxkeeper server", attributes, null, operations, null);
        }
    }
}
