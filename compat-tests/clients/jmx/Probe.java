// A JMX client for tests/monitoring/collectors.rs. Each line of its input is `ACTION PORT [USER PASSWORD]`, and
// each answer ends with a line `.`. A failure is the line `failed EXCEPTION`.
//
//     read     prints each attribute of ZooKeeper's beans: bean, name, type and value, with tabs
//     reset    invokes resetStatistics of a standalone server
//     create   creates a bean
//     rebind   puts the connector into the registry under another name

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.rmi.registry.LocateRegistry;
import java.rmi.registry.Registry;
import java.util.Map;
import javax.management.MBeanAttributeInfo;
import javax.management.MBeanServerConnection;
import javax.management.ObjectName;
import javax.management.remote.JMXConnector;
import javax.management.remote.JMXConnectorFactory;
import javax.management.remote.JMXServiceURL;

public class Probe {
    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            try {
                act(line.split(" "));
            } catch (Exception failure) {
                System.out.println("failed " + failure.toString().replace('\n', ' '));
            }
            System.out.println(".");
        }
    }

    private static void act(String[] words) throws Exception {
        if (words[0].equals("rebind")) {
            Registry registry = LocateRegistry.getRegistry("localhost", Integer.parseInt(words[1]));
            registry.rebind("other", registry.lookup("jmxrmi"));
            return;
        }
        JMXServiceURL url = new JMXServiceURL("service:jmx:rmi:///jndi/rmi://localhost:" + words[1] + "/jmxrmi");
        Map<String, ?> login = words.length > 2 ? Map.of(JMXConnector.CREDENTIALS, new String[] {words[2], words[3]}) : Map.of();
        try (JMXConnector connector = JMXConnectorFactory.connect(url, login)) {
            MBeanServerConnection beans = connector.getMBeanServerConnection();
            if (words[0].equals("create")) {
                beans.createMBean("javax.management.timer.Timer", new ObjectName("test:type=Timer"));
            } else if (words[0].equals("reset")) {
                for (ObjectName name : beans.queryNames(new ObjectName("org.apache.ZooKeeperService:name0=*"), null)) {
                    beans.invoke(name, "resetStatistics", null, null);
                }
            } else {
                read(beans);
            }
        }
    }

    private static void read(MBeanServerConnection beans) throws Exception {
        for (ObjectName name : beans.queryNames(new ObjectName("org.apache.ZooKeeperService:*"), null)) {
            if (name.toString().contains("=Connections,")) continue;
            for (MBeanAttributeInfo attribute : beans.getMBeanInfo(name).getAttributes()) {
                String value = String.valueOf(beans.getAttribute(name, attribute.getName())).replace('\n', ' ');
                System.out.println(String.join("\t", name.getKeyPropertyListString(), attribute.getName(), attribute.getType(), value));
            }
        }
    }
}
