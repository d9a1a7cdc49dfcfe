"""Runs the features of ClickHouse that keep their state in ZooKeeper, and prints their results.

    loads.py DIRECTORY HOST:PORT[,HOST:PORT...] [large]

With `large`, it runs the loads that approach the server's limits instead of the usual ones.
Each load prints `@begin NAME`, `@halfway NAME` and `@end NAME`, and goes on after a line of input,
so that the caller can count requests or kill a server. ClickHouse logs to DIRECTORY/clickhouse.log.
"""

import faulthandler
import importlib
import importlib.util
import os
import sys
import time
import types
from pathlib import Path

from bucket import Bucket

MAX_WAIT_SECONDS = 90
ROWS_OF_FILE = 10

# With these settings and the environment below, ClickHouse connects to the given servers and to
# the bucket only. By default it may ask a cloud's metadata service for credentials and a region.
CONFIGURATION = """<clickhouse>
  <logger><level>trace</level><log>{directory}/clickhouse.log</log><async>0</async></logger>
  <zookeeper>{nodes}<zookeeper_load_balancing>in_order</zookeeper_load_balancing></zookeeper>
  <keeper_map_path_prefix>/clickhouse/keeper_map</keeper_map_path_prefix>
  <series_keeper_path>/clickhouse/ids/series</series_keeper_path>
  <s3><use_environment_credentials>0</use_environment_credentials><region>us-east-1</region></s3>
  <send_crash_reports><enabled>0</enabled></send_crash_reports>
</clickhouse>"""
ENVIRONMENT = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_REGION": "us-east-1"}


class ClickHouse:
    def __init__(self, directory: Path, servers: list[str]) -> None:
        nodes = "".join(
            "<node><host>{}</host><port>{}</port></node>".format(*server.split(":"))
            for server in servers
        )
        file = directory / "clickhouse.xml"
        file.write_text(CONFIGURATION.format(directory=directory, nodes=nodes))
        os.environ.clear()
        os.environ.update(ENVIRONMENT, HOME=str(directory))
        # `import chdb` starts and stops an engine, after which S3Queue refuses to run. So the
        # package is replaced by an empty one, and only its extension is loaded.
        package = types.ModuleType("chdb")
        package.__path__ = importlib.util.find_spec("chdb").submodule_search_locations
        sys.modules["chdb"] = package
        engine = importlib.import_module("chdb._chdb")
        self.connection = engine.connect(f"{directory}/database?config-file={file}")

    def run(self, statement: str) -> str:
        """Repeats a statement while no server has a leader, as an application would."""
        deadline = time.monotonic() + MAX_WAIT_SECONDS
        while True:
            try:
                return self.connection.query(statement, "TSV").bytes().decode().strip()
            except RuntimeError as error:
                passing = ("Connection loss", "Session expired", "All connection tries failed")
                if not any(text in str(error) for text in passing) or time.monotonic() > deadline:
                    raise
                print(f"repeated: {statement}: {error}", file=sys.stderr)
                time.sleep(0.1)

    def show(self, what: str, query: str) -> None:
        print(f"{what}: {self.run(query)}".replace("\t", " ").replace("\n", ", "))

    def wait_for(self, query: str, expected: int) -> None:
        deadline = time.monotonic() + MAX_WAIT_SECONDS
        while (found := self.run(query)) != str(expected):
            assert time.monotonic() < deadline, f"{query}: {found}, not {expected}"
            time.sleep(0.05)


def mark(moment: str, load: str) -> None:
    print(f"@{moment} {load}", flush=True)
    sys.stdin.readline()


def keeper_map(house: ClickHouse) -> None:
    summary = "SELECT count(), sum(key), sum(value) FROM map"
    mark("begin", "KeeperMap")
    house.run(
        "CREATE TABLE map (key UInt64, value UInt64) ENGINE = KeeperMap('/map') PRIMARY KEY key"
    )
    house.run("INSERT INTO map SELECT number, number * 2 FROM numbers(2000)")
    house.show("inserted", summary)
    house.show("by key", "SELECT * FROM map WHERE key IN (7, 1999, 2000) ORDER BY key")
    mark("halfway", "KeeperMap")
    house.run("ALTER TABLE map UPDATE value = key * 3 WHERE key % 2 = 0")
    house.show("changed", summary)
    house.run("DELETE FROM map WHERE key >= 500")
    house.show("deleted", summary)
    # DROP would list the children of each remaining row, whatever the server offers.
    house.run("DELETE FROM map WHERE key < 500")
    house.show("emptied", summary)
    house.run("DROP TABLE map SYNC")
    mark("end", "KeeperMap")


def serial_ids(house: ClickHouse) -> None:
    ids = "SELECT generateSerialID('{}') AS id FROM numbers(100)"
    query = f"SELECT min(id), max(id), uniqExact(id) FROM ({ids})"
    mark("begin", "generateSerialID")
    house.show("first ids", query.format("orders"))
    mark("halfway", "generateSerialID")
    house.show("next ids", query.format("orders"))
    house.show("other ids", query.format("invoices"))
    mark("end", "generateSerialID")


def large_map(house: ClickHouse, rows: int, key_length: int, value_length: int) -> None:
    name = f"map_{key_length}_{value_length}"
    house.run(
        f"CREATE TABLE {name} (key String, value String) ENGINE = KeeperMap('/{name}') "
        "PRIMARY KEY key"
    )
    # Each insert is one multi, which must fit into jute.maxbuffer with the dialect off, too.
    step = 800_000 // (2 * key_length + value_length + 100)
    for first in range(0, rows, step):
        house.run(
            f"INSERT INTO {name} SELECT leftPad(toString(number), {key_length}, '0'), "
            f"repeat('x', {value_length}) FROM numbers({first}, {min(step, rows - first)})"
        )
    house.show(name, f"SELECT uniqExact(key), sum(length(value)) FROM {name}")


def queue(house: ClickHouse, bucket: Bucket, mode: str) -> None:
    def upload(files: range) -> None:
        for file in files:
            rows = range(file * ROWS_OF_FILE, (file + 1) * ROWS_OF_FILE)
            bucket.objects[f"{mode}/{file:02}.csv"] = "".join(f"{row}\n" for row in rows).encode()
        # A file is done when that is recorded in ZooKeeper, which comes after its rows.
        done = f"zookeeper_path = '/clickhouse/queues/{mode}' AND status = 'Processed'"
        query = f"SELECT count() FROM system.s3queue_metadata_cache WHERE {done}"
        house.wait_for(query, files.stop)

    # chdb 26.12 puts all other databases in a namespace of the connection. S3Queue's background
    # thread does not find a view there, and so never reads a file.
    house.run("USE system")
    mark("begin", f"S3Queue {mode}")
    house.run(
        f"CREATE TABLE {mode} (n UInt64) ENGINE = S3Queue('{bucket.url}/{mode}/*.csv', 'test', "
        f"'test', 'CSV') SETTINGS mode = '{mode}', keeper_path = '/clickhouse/queues/{mode}', "
        "processing_threads_num = 1, polling_min_timeout_ms = 100, polling_max_timeout_ms = 200"
    )
    house.run(f"CREATE TABLE {mode}_rows (n UInt64) ENGINE = Memory")
    house.run(f"CREATE MATERIALIZED VIEW {mode}_view TO {mode}_rows AS SELECT n FROM {mode}")
    upload(range(4))
    mark("halfway", f"S3Queue {mode}")
    upload(range(4, 8))
    house.show(f"{mode} queue", f"SELECT count(), uniqExact(n), sum(n) FROM {mode}_rows")
    house.run(f"DROP TABLE {mode}_view SYNC")
    house.run(f"DROP TABLE {mode} SYNC")
    mark("end", f"S3Queue {mode}")


def main() -> None:
    # ClickHouse repeats some failed requests for ever.
    faulthandler.dump_traceback_later(4 * MAX_WAIT_SECONDS, exit=True)
    house, bucket = ClickHouse(Path(sys.argv[1]), sys.argv[2].split(",")), Bucket()
    if sys.argv[3:] == ["large"]:
        for key_length, value_length in [(64, 10), (1000, 10), (8, 4000), (8, 7000)]:
            large_map(house, 20_000, key_length, value_length)
        large_map(house, 4_000, 8, 20_000)
    else:
        keeper_map(house)
        serial_ids(house)
        queue(house, bucket, "ordered")
    queue(house, bucket, "unordered")
    house.connection.close()


if __name__ == "__main__":
    main()
