"""Connects two new TUN devices, `near` and `far`, with delay and random loss. Replaces netem, which some kernels lack.

Usage: delay-line.py ONE_WAY_MS LOSS_RATIO [--offload]. Prints a line once the devices exist, and exits when standard input closes.
An input line "ONE_WAY_MS LOSS_RATIO SEED" changes the settings. With --offload, TCP passes up to 64 KiB at a time, which saves CPU time.
"""

import collections, fcntl, os, random, select, struct, sys, time

TUNSETIFF, IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x400454CA, 0x0001, 0x1000, 0x4000
TUNSETOFFLOAD, TUN_F_CSUM, TUN_F_TSO4 = 0x400454D0, 0x01, 0x02
offload = "--offload" in sys.argv


def open_tun(name):
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name, IFF_TUN | IFF_NO_PI | (IFF_VNET_HDR if offload else 0)))
    if offload:
        fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    return device


delay, loss = float(sys.argv[1]) / 1000, float(sys.argv[2])
near, far = open_tun(b"near"), open_tun(b"far")
print("ready", flush=True)
in_flight = collections.deque()
while True:
    wait = max(0, in_flight[0][0] - time.monotonic()) if in_flight else None
    for source in select.select([near, far, 0], [], [], wait)[0]:
        try:
            data = os.read(source, 70000)
        except OSError:
            sys.exit()  # The device was deleted with its namespace.
        if source == 0:
            if not data:
                sys.exit()
            delay_ms, loss, seed = map(float, data.split()[-3:])
            delay = delay_ms / 1000
            random.seed(seed)
        elif random.random() >= loss:
            in_flight.append((time.monotonic() + delay, far if source == near else near, data))
    while in_flight and in_flight[0][0] <= time.monotonic():
        _, target, packet = in_flight.popleft()
        try:
            os.write(target, packet)
        except OSError:
            pass  # The device is not up yet.
