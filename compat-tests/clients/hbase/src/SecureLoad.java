// The client of `tests/clients/hbase/secured.rs`: writes and scans rows, and asks the runner for one disturbance after the other, which
// HBase has to survive.
//
// Usage: java SecureLoad <wish>... Each wish is printed with "@" before it, and fulfilled when one line has come on the input.

import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.security.UserGroupInformation;

public class SecureLoad {
    public static void main(String[] args) throws Exception {
        Configuration configuration = HBaseConfiguration.create();
        TableName name = TableName.valueOf("load");
        try (Connection connection = ConnectionFactory.createConnection(configuration); Admin admin = connection.getAdmin()) {
            System.out.println("security " + UserGroupInformation.isSecurityEnabled());
            Load.eventually("a region server is up", () -> admin.getClusterMetrics().getLiveServerMetrics().size() == 1);
            Load.create(admin, name, 4);
            Load.put(connection, name);
            Load.scan(connection, name);
            for (String wish : args) {
                Load.ask(wish);
                // A new table needs ZooKeeper to find the master, and HDFS for the files of its regions.
                TableName next = TableName.valueOf("after-" + wish);
                Load.eventually("a table after " + wish, () -> {
                    if (!admin.tableExists(next)) {
                        Load.create(admin, next, 3);
                    }
                    return admin.isTableAvailable(next);
                });
                Load.put(connection, next);
                Load.scan(connection, next);
            }
            Load.scan(connection, name);
        }
        System.exit(0);
    }
}
