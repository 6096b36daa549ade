"""A long round trip to this machine itself. Needs root.

A proxy would acknowledge data early, and so hide the TCP window. Here a tun device holds each
packet for FAR, and returns it with its addresses exchanged, which leaves its checksums valid. So a
connection to FAR reaches the listener on NEAR, and seems to come from FAR.
"""

import fcntl
import os
import select
import socket
import struct
import subprocess
import sys
import time
from collections import deque

from support import HOST
from support.machine import isolate

NEAR = "192.0.2.1"
FAR = "192.0.2.2"
ROUND_TRIP_S = 0.08
# For a FerricStore server that is reached both ways.
SETTINGS = {"bind": f"{HOST},{NEAR}", "protected_mode": "false"}

# Large packets keep this program from being the limit.
MTU_BYTES = 60_000
MAX_HELD_PACKETS = 10_000
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000


def open_link() -> None:
    """In a new network namespace. The link lasts as long as this process."""
    isolate()
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"distance", IFF_TUN | IFF_NO_PI))
    for command in (
        f"address add {NEAR} peer {FAR} dev distance",
        f"link set distance up mtu {MTU_BYTES} txqueuelen {MAX_HELD_PACKETS}",
    ):
        subprocess.run(["ip", *command.split()], check=True)
    subprocess.Popen(["setpriv", "--pdeathsig", "KILL", sys.executable, __file__], stdin=device)


def delay_packets(device: int) -> None:
    near, far = map(socket.inet_aton, (NEAR, FAR))
    held: deque[tuple[float, bytes]] = deque(maxlen=MAX_HELD_PACKETS)
    while True:
        wait_s = held[0][0] - time.monotonic() if held else None
        if wait_s is not None and wait_s <= 0:
            os.write(device, held.popleft()[1])
        elif select.select([device], [], [], wait_s)[0]:
            packet = os.read(device, MTU_BYTES)
            if packet.startswith(near + far, 12):
                returned = packet.replace(near + far, far + near, 1)
                held.append((time.monotonic() + ROUND_TRIP_S / 2, returned))


if __name__ == "__main__":
    delay_packets(sys.stdin.fileno())
