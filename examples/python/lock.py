"""Takes a lock in ZooKeeper, and holds it until Enter is pressed or the input ends.

    python3 lock.py HOST:PORT[,HOST:PORT...] PATH

Each contender creates an ephemeral, numbered znode below PATH. The lowest number holds the lock.
Everybody else watches the znode just before their own, so a release wakes only one of them.
"""

import ctypes
import os
import sys
import threading
from ctypes import POINTER, byref, c_char_p, c_int, c_int32, c_void_p

TIMEOUT_SECONDS = 10
PREFIX = b"lock-"

# Values of the enums in zookeeper.h.
ZOK, ZNONODE, ZNODEEXISTS = 0, -101, -110
ZOO_LOG_LEVEL_ERROR = 1


class StringVector(ctypes.Structure):
    """The struct String_vector of zookeeper.jute.h."""

    _fields_ = (("count", c_int32), ("data", POINTER(c_char_p)))


Watcher = ctypes.CFUNCTYPE(None, c_void_p, c_int, c_int, c_char_p, c_void_p)

# Without these types, ctypes would cut pointers to 32 bits.
zk = ctypes.CDLL("libzookeeper_mt.so.2", use_errno=True)
zk.zookeeper_init.argtypes = (c_char_p, Watcher, c_int, c_void_p, c_void_p, c_int)
zk.zookeeper_init.restype = c_void_p
zk.zookeeper_close.argtypes = (c_void_p,)
zk.zoo_create.argtypes = (c_void_p, c_char_p, c_char_p, c_int, c_void_p, c_int, c_char_p, c_int)
zk.zoo_get.argtypes = (c_void_p, c_char_p, c_int, c_char_p, POINTER(c_int), c_void_p)
zk.zoo_get_children.argtypes = (c_void_p, c_char_p, c_int, POINTER(StringVector))
zk.zerror.restype = c_char_p

OPEN_ACL = byref(c_int32.in_dll(zk, "ZOO_OPEN_ACL_UNSAFE"))
PERSISTENT = c_int.in_dll(zk, "ZOO_PERSISTENT").value
EPHEMERAL_SEQUENTIAL = c_int.in_dll(zk, "ZOO_EPHEMERAL_SEQUENTIAL").value
SESSION_EVENT = c_int.in_dll(zk, "ZOO_SESSION_EVENT").value
CONNECTED_STATE = c_int.in_dll(zk, "ZOO_CONNECTED_STATE").value

# Released when the session has begun, and when a watch fires.
woken = threading.Semaphore(0)


@Watcher
def watcher(_client: int, kind: int, state: int, _path: bytes, _context: int) -> None:
    """Runs on a thread of the library. As a global, it lives as long as the client."""
    if kind == SESSION_EVENT and state != CONNECTED_STATE:
        # The session may expire without our hearing of it, and then somebody else gets the lock.
        # So the work has to stop now. The server removes our znode when the session ends.
        print("the connection is lost", file=sys.stderr, flush=True)
        os._exit(1)
    woken.release()


def check(code: int, path: bytes) -> None:
    """Ends the program after an error."""
    if code != ZOK:
        sys.exit(f"{path.decode()}: {zk.zerror(code).decode()}")


def find_predecessor(client: int, lock: bytes, own: bytes) -> bytes:
    """Returns the path of the contender just before `own`, which is empty if there is none."""
    children = StringVector()
    check(zk.zoo_get_children(client, lock, 0, byref(children)), lock)
    paths = [lock + b"/" + name for name in children.data[: children.count]]
    zk.deallocate_String_vector(byref(children))
    check(ZOK if own in paths else ZNONODE, own)
    # The numbers have ten digits, so the names sort as they do.
    earlier = (path for path in paths if path.startswith(lock + b"/" + PREFIX) and path < own)
    return max(earlier, default=b"")


def acquire(client: int, lock: bytes) -> bytes:
    """Waits for the lock, and returns the path of our znode."""
    code = zk.zoo_create(client, lock, None, -1, OPEN_ACL, PERSISTENT, None, 0)
    check(ZOK if code == ZNODEEXISTS else code, lock)
    path = lock + b"/" + PREFIX
    own = ctypes.create_string_buffer(len(path) + 16)
    code = zk.zoo_create(client, path, None, -1, OPEN_ACL, EPHEMERAL_SEQUENTIAL, own, len(own))
    check(code, path)

    # A predecessor may leave without having held the lock, so look again after each event.
    while path := find_predecessor(client, lock, own.value):
        data = ctypes.create_string_buffer(1)
        # Unlike zoo_exists, this leaves no watch behind if the znode has gone meanwhile.
        code = zk.zoo_get(client, path, 1, data, byref(c_int(len(data))), None)
        if code != ZNONODE:
            check(code, path)
            print(f"waiting for {path.decode()}", flush=True)
            woken.acquire()
    return own.value


def main(servers: str, lock: str) -> None:
    """Connects, and holds the lock for as long as the user wants."""
    zk.zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR)
    client = zk.zookeeper_init(servers.encode(), watcher, TIMEOUT_SECONDS * 1000, None, None, 0)
    if client is None:
        sys.exit(f"{servers}: {os.strerror(ctypes.get_errno())}")
    try:
        if not woken.acquire(timeout=TIMEOUT_SECONDS):
            sys.exit(f"{servers}: no server answers")
        print(f"holding {acquire(client, lock.encode()).decode()}", flush=True)
        sys.stdin.readline()
    finally:
        # The end of the session deletes our znode, which releases the lock.
        zk.zookeeper_close(client)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: lock.py HOST:PORT[,HOST:PORT...] PATH")
    main(sys.argv[1], sys.argv[2])
