"""Holds one Lock through each server, with a contender waiting behind it, and prints who has it.

Usage: locks.py timeout_ms contender_hosts holder_host... The arguments and the output are those of
curator/src/Latches.java. As kazoo's manual advises, a holder stops using its lock when the connection is suspended, and
goes on if the same session is connected again.
"""

import contextlib
import sys
import threading
import time

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException

# The contenders' session must outlast every election.
CONTENDER_TIMEOUT_MS = 40_000
LINES = threading.Lock()


def say(*words):
    with LINES:
        print(time.monotonic_ns() // 1_000_000, *words, flush=True)


def connect(hosts, timeout_ms):
    retry = {"max_tries": -1, "delay": 0.1, "backoff": 1}
    client = KazooClient(hosts=hosts, timeout=timeout_ms / 1000, connection_retry=retry)
    client.start(timeout=60)
    return client


def hold(client, number):
    def on_state(state):
        say(number, "holder", "acquired" if state == KazooState.CONNECTED else "told")
        # A true result removes the listener: a later session does not have the lock.
        return state == KazooState.LOST

    client.Lock(f"/kazoo/{number}").acquire()
    say(number, "holder", "acquired")
    client.add_listener(on_state)


def contend(lock, number):
    while not lock.is_acquired:
        with contextlib.suppress(KazooException):
            lock.acquire()
    say(number, "contender", "acquired")


def main():
    timeout_ms, contender_hosts, *holder_hosts = sys.argv[1:]
    contender = connect(contender_hosts, CONTENDER_TIMEOUT_MS)
    for number, host in enumerate(holder_hosts):
        hold(connect(host, int(timeout_ms)), number)
        lock = contender.Lock(f"/kazoo/{number}")
        threading.Thread(target=contend, args=(lock, number), daemon=True).start()
        while lock.node is None:
            time.sleep(0.01)
    with LINES:
        print("ready", flush=True)
    sys.stdin.read()


main()
