"""A load with kazoo that prints every result, while servers are replaced.

Usage: swap.py hosts [CA,CERTIFICATE,KEY]. Writes numbered nodes and reads them back until a line arrives on its input. Prints
"ready", "acknowledged <path>", "error <kind>", "disconnected", "lost" after the loss of the session, "session <id>" twice,
and "done".
"""

import logging
import select
import sys
import threading

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss, KazooException

logging.basicConfig(stream=sys.stderr, level=logging.WARNING)
LINES = threading.Lock()


def say(*words):
    with LINES:
        print(*words, flush=True)


def kind(error):
    return "ConnectionLoss" if isinstance(error, ConnectionLoss) else type(error).__name__


def main():
    tls = {}
    if len(sys.argv) > 2:
        ca, certificate, key = sys.argv[2].split(",")
        tls = {"use_ssl": True, "ca": ca, "certfile": certificate, "keyfile": key}
    zk = KazooClient(hosts=sys.argv[1], timeout=30, connection_retry={"max_tries": -1, "delay": 0.05, "backoff": 1}, **tls)
    names = {KazooState.SUSPENDED: "disconnected", KazooState.LOST: "lost"}
    zk.add_listener(lambda state: say(names[state]) if state in names else None)
    zk.start(timeout=60)
    say("session", f"{zk.client_id[0]:x}")
    zk.ensure_path("/kazoo")
    zk.create("/kazoo/ephemeral", b"", ephemeral=True)
    events = []
    zk.DataWatch("/kazoo/watched", lambda data, stat: events.append(data))
    zk.ensure_path("/kazoo/watched")
    say("ready")
    number = 0
    last = None
    while not select.select([sys.stdin], [], [], 0.005)[0]:
        number += 1
        path = f"/kazoo/{number:06}"
        try:
            zk.create(path, str(number).encode())
            say("acknowledged", path)
            if number % 10 == 0:
                last = str(number).encode()
                zk.set("/kazoo/watched", last)
            data, _stat = zk.get(path)
            if data != str(number).encode():
                say("error", "WrongData")
        except KazooException as error:
            say("error", kind(error))
    # A write without a reply may have taken effect.
    for attempt in range(100):
        try:
            zk.set("/kazoo/watched", b"the end")
            if zk.exists("/kazoo/ephemeral").ephemeralOwner != zk.client_id[0]:
                say("error", "EphemeralOfAnother")
            break
        except ConnectionLoss as error:
            say("error", kind(error))
    for attempt in range(1000):
        if events and events[-1] == b"the end":
            break
        threading.Event().wait(0.01)
    else:
        say("error", "WatchLost")
    say("session", f"{zk.client_id[0]:x}")
    say("done")


main()
