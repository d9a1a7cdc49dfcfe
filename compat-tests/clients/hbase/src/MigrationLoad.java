// The client of the migrations in `tests/clients/hbase`: writes rows without a pause while the runner replaces the ZooKeeper
// servers, and then checks that every acknowledged row is there.
//
// Usage: java MigrationLoad <step>... Each step is printed with "@" before it, and is done when one line has come on the input.

import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.util.Bytes;

public class MigrationLoad {
    static final TableName NAME = TableName.valueOf("load");
    static final AtomicInteger ACKNOWLEDGED = new AtomicInteger();
    static final AtomicBoolean IS_DONE = new AtomicBoolean();

    static Void write(Connection connection) throws Exception {
        try (Table table = connection.getTable(NAME)) {
            while (!IS_DONE.get()) {
                int number = ACKNOWLEDGED.get();
                table.put(new Put(Load.row(number)).addColumn(Load.FAMILY, Load.COLUMN, Bytes.toBytes("value " + number)));
                ACKNOWLEDGED.incrementAndGet();
                Thread.sleep(10);
            }
        }
        return null;
    }

    public static void main(String[] args) throws Exception {
        try (Connection connection = ConnectionFactory.createConnection(HBaseConfiguration.create()); Admin admin = connection.getAdmin()) {
            Load.eventually("a region server is up", () -> admin.getClusterMetrics().getLiveServerMetrics().size() == 1);
            Load.create(admin, NAME, 4);
            FutureTask<Void> writer = new FutureTask<>(() -> write(connection));
            Thread thread = new Thread(writer);
            thread.setDaemon(true);
            thread.start();
            for (String step : args) {
                int before = ACKNOWLEDGED.get();
                Load.ask(step);
                int written = ACKNOWLEDGED.get() - before;
                if (writer.isDone()) {
                    writer.get();
                }
                if (written == 0) {
                    throw new AssertionError("no row was written during " + step);
                }
                System.out.println(written + " rows were written during " + step);
                // A new connection finds the master through ZooKeeper, and the master writes a znode for a new table.
                try (Connection fresh = ConnectionFactory.createConnection(HBaseConfiguration.create()); Admin other = fresh.getAdmin()) {
                    Load.create(other, TableName.valueOf("after-" + step), 3);
                }
            }
            IS_DONE.set(true);
            writer.get();
            Load.scan(connection, NAME, ACKNOWLEDGED.get());
        }
        System.exit(0);
    }
}
