"""Delays packets for network.rs, since not every kernel has netem.

Usage: delay.py device delay_ms. Each packet that is routed to this tun device comes back from it after the delay.
Runs until its input ends. The queue holds what TCP's windows allow to be in flight.
"""

import collections
import fcntl
import os
import select
import struct
import sys
import time

TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000


def main():
    name, delay = sys.argv[1].encode(), int(sys.argv[2]) / 1000
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name, IFF_TUN | IFF_NO_PI))
    print("ready", flush=True)
    queue = collections.deque()
    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
        readable, _, _ = select.select([device, sys.stdin], [], [], timeout)
        if sys.stdin in readable:
            return
        if readable:
            queue.append((time.monotonic() + delay, os.read(device, 65536)))
        while queue and queue[0][0] <= time.monotonic():
            os.write(device, queue.popleft()[1])


main()
