"""Times the shell's recursive commands on a wide, a deep and a mixed tree, through a proxy that adds 5 ms to each round trip.
zkCli waits for every znode, so it is timed on a small tree, without its start, and scaled.

    cargo xtask bench subtrees [--znodes N] [--shape NAME] [--memory]

With --memory, it instead prints the peak memory of the reading commands on a mixed tree of N znodes, and on ten copies of it.
"""

import argparse
import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import queue
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator

from zkcli import ROOT, free_port, measure, wait_until_serving

DELAY_S = 0.005
ZKCLI_ZNODES = 500
OPEN = [{"scheme": "world", "id": "anyone", "perms": "cdrwa"}]


def wide() -> Iterator[str]:
    return (f"/job-{number:07}" for number in itertools.count())


def deep() -> Iterator[str]:
    """Branches of 100 levels."""
    return (f"/branch-{number}" + "/d" * depth for number in itertools.count() for depth in range(100))


def mixed() -> Iterator[str]:
    """Services with four levels, and 1 to 100 instances each."""
    for number in itertools.count():
        service = f"/group-{number // 100}/service-{number}"
        if number % 100 == 0:
            yield f"/group-{number // 100}"
        yield from (service, f"{service}/prod", f"{service}/prod/instances")
        yield from (f"{service}/prod/instances/host-{host}" for host in range((1, 2, 5, 10, 100)[number % 5]))


Shape = Callable[[], Iterator[str]]
SHAPES: dict[str, Shape] = {"wide": wide, "deep": deep, "mixed": mixed}


def write_export(file: str, shape: Shape, count: int, changed: int = 0) -> None:
    """Writes a tree whose first `changed` znodes have other data."""
    with open(file, "w") as out:
        print(json.dumps({"format": "oxkeeper-export", "version": 1}), file=out)
        for index, path in enumerate(itertools.islice(itertools.chain([""], shape()), count)):
            print(json.dumps({"path": path, "data": ("y" if index < changed else "x") * 100, "acl": OPEN}), file=out)
        print(json.dumps({"end": count, "complete": True}), file=out)


def create_tree(port: int, root: str, shape: Shape, count: int) -> None:
    """Creates the tree of `write_export` with multis, which takes less time than `import`."""

    def text(value: str) -> bytes:
        return struct.pack(">i", len(value)) + value.encode()

    with socket.create_connection(("127.0.0.1", port)) as connection:
        replies = connection.makefile("rb")

        def call(request: bytes) -> bytes:
            connection.sendall(struct.pack(">i", len(request)) + request)
            return replies.read(*struct.unpack(">i", replies.read(4)))

        call(struct.pack(">iqiqi16s", 0, 0, 40_000, 0, 16, b""))
        rest = text("x" * 100) + struct.pack(">ii", 1, 31) + text("world") + text("anyone") + struct.pack(">i", 0)
        paths = itertools.islice(itertools.chain([""], shape()), count)
        while batch := list(itertools.islice(paths, 2000)):
            creates = b"".join(struct.pack(">i?i", 1, False, -1) + text(root + path) + rest for path in batch)
            reply = call(struct.pack(">ii", 1, 14) + creates + struct.pack(">i?i", -1, True, -1))
            if reply[12:20] != struct.pack(">ii", 0, 1):
                raise SystemExit(f"cannot create {root}")


def forward(source: socket.socket, target: socket.socket, delay_s: float) -> None:
    chunks: queue.SimpleQueue[tuple[float, bytes] | None] = queue.SimpleQueue()

    def deliver() -> None:
        with contextlib.suppress(OSError):
            for due, chunk in iter(chunks.get, None):
                time.sleep(max(0, due - time.monotonic()))
                target.sendall(chunk)
            target.shutdown(socket.SHUT_WR)

    threading.Thread(target=deliver, daemon=True).start()
    with contextlib.suppress(OSError):
        while chunk := source.recv(1 << 20):
            chunks.put((time.monotonic() + delay_s, chunk))
    chunks.put(None)


def start_proxy(port: int) -> int:
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            client, server = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
            for source, target, delay_s in ((client, server, DELAY_S), (server, client, 0)):
                target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=forward, args=(source, target, delay_s), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return int(listener.getsockname()[1])


def time_shape(shape: Shape, count: int, direct: list[str], cli: list[str], java: list[str]) -> dict[str, float]:
    """Returns the seconds of each command. The files are in the current directory."""
    write_export("tree", shape, count)
    write_export("changed", shape, count, changed=2)
    write_export("root", shape, 1)
    write_export("small", shape, ZKCLI_ZNODES)
    seconds: dict[str, float] = {}

    def record(name: str, value: float) -> None:
        seconds[name] = value
        print(f"{shape.__name__}: {name}: {value:.1f} s", file=sys.stderr)

    measure([*direct, "import", "small", "/t"])
    start = min(measure([*java, "ls", "/"])[0] for _ in range(2))
    for line in ["ls -R /t", "setAcl -R /t world:anyone:cdrwa", "deleteall /t"]:
        record(f"zkCli `{line}`, scaled", (measure([*java, *line.split()])[0] - start) * count / ZKCLI_ZNODES)

    for line in [
        "import tree /t",
        "find /t",
        "du -s /t",
        "ls -R /t",
        "export /t",
        "find /t -acl world:anyone:w",
        "import -f --dry-run changed /t",
        "import -f changed /t",
        "setAcl -R --add ip:127.0.0.1:r /t",
        "setAcl -R /t world:anyone:cdrwa",
        "deleteall /t",
        "find /t -size +0 -delete",
        f"import -f --delete --max-delete {count} root /t",
    ]:
        if "-delete" in line:
            measure([*direct, "import", "tree", "/t"])
        record(f"`{line}`".replace(f" --max-delete {count}", ""), measure([*cli, *line.split()])[0])
    measure([*direct, "deleteall", "/t"])
    return seconds


def measure_memory(count: int, port: int, cli: list[str]) -> dict[str, dict[str, float]]:
    """Returns the peak megabytes of each reading command, by the size of the tree."""
    measure([*cli, "create", "/t"])
    for copy in range(10):
        create_tree(port, f"/t/{copy}", mixed, count)
    lines = ["find", "find -acl world:anyone:w", "ls -R", "export", "du -d 2", "du"]

    def peak(line: str, root: str) -> float:
        # GNU time keeps this script's own memory out of the figure.
        name, *options = line.split()
        with tempfile.NamedTemporaryFile() as file:
            measure(["/usr/bin/time", "-f", "%M", "-o", file.name, *cli, name, root, *options])
            megabytes = int(file.read()) * 1024 / 1e6
        print(f"{line} {root}: {megabytes:.1f} MB", file=sys.stderr)
        return megabytes

    with concurrent.futures.ThreadPoolExecutor(12) as threads:
        roots = {f"{count:,} znodes, MB": "/t/0", f"{10 * count:,} znodes, MB": "/t"}
        peaks = {title: {f"`{line}`": threads.submit(peak, line, root) for line in lines} for title, root in roots.items()}
        return {title: {line: each.result() for line, each in column.items()} for title, column in peaks.items()}


def main() -> None:
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--oxkeeper", default=str(ROOT / "target/release/oxkeeper"))
    arguments.add_argument("--znodes", type=int, default=100_000)
    arguments.add_argument("--shape", choices=SHAPES, help="default: all")
    arguments.add_argument("--memory", action="store_true")
    given = arguments.parse_args()
    oxkeeper = str(pathlib.Path(given.oxkeeper).resolve())
    port = free_port()

    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        settings = f"dataDir=data\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"
        pathlib.Path("zoo.cfg").write_text(settings)
        server = subprocess.Popen([oxkeeper, "server", "zoo.cfg"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            wait_until_serving(port)
            address = f"127.0.0.1:{start_proxy(port)}"
            direct = [oxkeeper, "cli", "-server", f"127.0.0.1:{port}"]
            cli = [oxkeeper, "cli", "-server", address]
            java = ["java", "-cp", "/usr/share/java/zookeeper.jar", "org.apache.zookeeper.ZooKeeperMain", "-server", address]
            if given.memory:
                columns = measure_memory(given.znodes, port, direct)
            else:
                names = [given.shape] if given.shape else SHAPES
                columns = {f"{name}, s": time_shape(SHAPES[name], given.znodes, direct, cli, java) for name in names}
        finally:
            server.kill()
            server.wait()

    print(f"| command | {' | '.join(columns)} |\n|---|{'--:|' * len(columns)}")
    for command in next(iter(columns.values())):
        print(f"| {command} | {' | '.join(f'{column[command]:,.1f}' for column in columns.values())} |")


if __name__ == "__main__":
    main()
