"""Connects two new TUN devices, `near` and `far`, with delay and random loss. Replaces netem, which some kernels lack.

Usage: delay-line.py ONE_WAY_MS LOSS_RATIO. Prints a line once the devices exist, and exits when standard input closes.
"""

import collections, fcntl, os, random, select, struct, sys, time

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


def open_tun(name):
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name, IFF_TUN | IFF_NO_PI))
    return device


delay, loss = float(sys.argv[1]) / 1000, float(sys.argv[2])
near, far = open_tun(b"near"), open_tun(b"far")
print("ready", flush=True)
in_flight = collections.deque()
while True:
    wait = max(0, in_flight[0][0] - time.monotonic()) if in_flight else None
    for source in select.select([near, far, 0], [], [], wait)[0]:
        if source == 0:
            sys.exit()
        packet = os.read(source, 65536)
        if random.random() >= loss:
            in_flight.append((time.monotonic() + delay, far if source == near else near, packet))
    while in_flight and in_flight[0][0] <= time.monotonic():
        _, target, packet = in_flight.popleft()
        try:
            os.write(target, packet)
        except OSError:
            pass  # The device is not up yet.
