"""Measures the elapsed and CPU time of one zkCli command, Java's and ours in turn on one Oxkeeper server. Prints the medians
of several rounds. `cargo xtask prerequisites` downloads Java's.

    python3 dev/bench/zkcli.py [--oxkeeper PROGRAM] [--rounds N] [--walk N]

With --walk, it instead compares Java's `ls -R` with our `find` and `du` on N parents with N children each.
"""

import argparse
import concurrent.futures
import glob
import json
import os
import pathlib
import socket
import statistics
import struct
import subprocess
import tempfile
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def wait_until_serving(port: int) -> None:
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            with socket.create_connection(("127.0.0.1", port), 5) as probe:
                probe.sendall(b"srvr")
                if b"Mode: " in probe.makefile("rb").read():
                    return
        except OSError:
            pass
        time.sleep(0.02)
    raise SystemExit("the server did not begin to serve")


def measure(command, output=subprocess.DEVNULL):
    """Returns the elapsed seconds and the resource usage of a command, which must succeed."""
    begun = time.monotonic()
    child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.DEVNULL)
    _, status, usage = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    if child.returncode:
        raise SystemExit(f"{command[0]} ended with {child.returncode}")
    return time.monotonic() - begun, usage


def timed(command):
    """Returns the elapsed and CPU seconds of a command."""
    seconds, usage = measure(command)
    return seconds, usage.ru_utime + usage.ru_stime


def compare_single_command(java, oxkeeper, round_count):
    commands = {"Java 3.9.6": [*java, "ls", "/"], "Oxkeeper": [*oxkeeper, "ls", "/"]}
    timed(commands["Oxkeeper"])
    rounds = [{name: timed(command) for name, command in commands.items()} for _ in range(round_count)]
    lines = ["| client | clock, s | CPU, s |", "|---|---|---|"]
    for name in commands:
        clock, cpu = (statistics.median(each[name][at] for each in rounds) for at in (0, 1))
        lines.append(f"| {name} | {clock:.3f} | {cpu:.3f} |")
    ratios = [statistics.median(each["Java 3.9.6"][at] / max(each["Oxkeeper"][at], 1e-6) for each in rounds) for at in (0, 1)]
    load = os.getloadavg()[0] / os.cpu_count()
    text = "\n".join(lines) + (
        f"\n\nOurs takes 1/{ratios[0]:.0f} of Java's time by the clock and 1/{ratios[1]:.0f} of its CPU time (medians of the ratios of "
        f"{round_count} rounds;\nexpected: a fiftieth). The load average was {load:.1f} for each core"
        f"{', so the absolute times may be too long' if load > 1.5 else ''}.\n"
    )
    print(text)


def write_export(file, width):
    """Writes a tree with `width` parents of `width` children for `import`, and returns the number of its znodes."""
    acl = [{"scheme": "world", "id": "anyone", "perms": "cdrwa"}]
    count = 1 + width + width * width
    with open(file, "w") as out:
        print(json.dumps({"format": "oxkeeper-export", "version": 1}), file=out)
        print(json.dumps({"path": "", "acl": acl}), file=out)
        for parent in range(width):
            for child in ["", *(f"/child-{number:04}" for number in range(width))]:
                print(json.dumps({"path": f"/parent-{parent:04}{child}", "data": "x" * 100, "acl": acl}), file=out)
        print(json.dumps({"end": count}), file=out)
    return count


def read_latencies_ms(port, done):
    """Reads the root's Stat every 5 ms in a session of its own until `done` is set. Returns the sorted latencies."""
    with socket.create_connection(("127.0.0.1", port), 60) as connection:
        replies = connection.makefile("rb")

        def call(request):
            begun = time.monotonic()
            connection.sendall(struct.pack(">i", len(request)) + request)
            replies.read(*struct.unpack(">i", replies.read(4)))
            return (time.monotonic() - begun) * 1000

        connect = struct.pack(">iqiqi16s", 0, 0, 30_000, 0, 16, b"")
        exists = struct.pack(">iii1s?", 1, 3, 1, b"/", False)
        call(connect)
        latencies = [call(exists)]
        while not done.wait(0.005):
            latencies.append(call(exists))
    return sorted(latencies)


def measure_walk(command, port, expected_lines):
    """Returns the seconds and peak megabytes of a command, and another client's median, 99th percentile and longest latency."""
    done = threading.Event()
    with tempfile.TemporaryFile() as output, concurrent.futures.ThreadPoolExecutor() as threads:
        reader = threads.submit(read_latencies_ms, port, done)
        try:
            seconds, usage = measure(command, output)
        finally:
            done.set()
        latencies = reader.result()

        output.seek(0)
        lines = sum(b"/walk" in line for line in output)
        if lines != expected_lines:
            raise SystemExit(f"{command[0]} printed {lines} znodes instead of {expected_lines}")

    percentile = latencies[len(latencies) * 99 // 100]
    return seconds, usage.ru_maxrss * 1024 / 1e6, statistics.median(latencies), percentile, latencies[-1]


def compare_walks(java, oxkeeper, round_count, width, port):
    with tempfile.NamedTemporaryFile() as export:
        count = write_export(export.name, width)
        measure([*oxkeeper, "import", export.name, "/walk"])

    # By default, Java's client logs every reply.
    java = [java[0], f"-Dlogback.configurationFile={ROOT}/compat-tests/clients/zkcli/logback.xml", *java[1:]]
    commands = {
        "Java 3.9.6 `ls -R`": ([*java, "ls", "-R", "/walk"], count),
        "`find`": ([*oxkeeper, "find", "/walk"], count),
        "`find -value`": ([*oxkeeper, "find", "/walk", "-value", "x"], count - 1),
        "`du`": ([*oxkeeper, "du", "/walk"], count),
        "none (`sleep 1`)": (["sleep", "1"], 0),
    }
    rounds = [{name: measure_walk(command, port, lines) for name, (command, lines) in commands.items()} for _ in range(round_count)]

    print("| command | time, s | peak memory, MB | other client: median, ms | 99th percentile, ms | longest, ms |")
    print("|---|--:|--:|--:|--:|--:|")
    for name in commands:
        seconds, megabytes, median, percentile, longest = zip(*(each[name] for each in rounds))
        typical = f"{statistics.median(median):.2f} | {statistics.median(percentile):.2f}"
        print(f"| {name} | {statistics.median(seconds):.2f} | {max(megabytes):.0f} | {typical} | {max(longest):.1f} |")
    print(f"\n{count} znodes, {round_count} rounds. Peak memory is at least that of this script, which starts the command.")


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--oxkeeper", default=str(ROOT / "target/release/oxkeeper"))
    arguments.add_argument("--rounds", type=int, help="default 9, or 3 with --walk")
    arguments.add_argument("--walk", type=int, metavar="N", help="walk N parents with N children each")
    given = arguments.parse_args()
    jars = glob.glob(str(ROOT / "target/compat-java/3.9.6/*.jar"))
    if not jars:
        raise SystemExit("the jars of ZooKeeper 3.9.6 are missing: cargo xtask prerequisites")
    port = free_port()
    java = ["java", "-cp", ":".join(jars), "org.apache.zookeeper.ZooKeeperMain", "-server", f"127.0.0.1:{port}"]
    oxkeeper = [given.oxkeeper, "cli", "-server", f"127.0.0.1:{port}"]
    with tempfile.TemporaryDirectory() as directory:
        zoo = pathlib.Path(directory, "zoo.cfg")
        zoo.write_text(f"dataDir={directory}/data\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n")
        server = subprocess.Popen([given.oxkeeper, "server", str(zoo)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            wait_until_serving(port)
            if given.walk:
                compare_walks(java, oxkeeper, given.rounds or 3, given.walk, port)
            else:
                compare_single_command(java, oxkeeper, given.rounds or 9)
        finally:
            server.terminate()
            server.wait()


if __name__ == "__main__":
    main()
