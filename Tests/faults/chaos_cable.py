"""A bad cable between two network devices, for kernels without netem: frames are lost, delayed, doubled and reordered.

usage: chaos_cable.py DEVICE DEVICE SEED [SECONDS [LOSS]]

Carries frames both ways until its standard input ends. With SECONDS it delays each by that time, and loses only the
share LOSS of them, by default none. A line of input sets another such time, without loss.
"""
import contextlib
import heapq
import random
import select
import socket
import sys
import time

LOSS, DUPLICATION = 0.10, 0.02
# Each frame has its own, so they overtake each other.
DELAY_SECONDS = (0.010, 0.030)
FRAMES_MAX = 1000
# packet(7)
ETH_P_ALL, SOL_PACKET, PACKET_VNET_HDR = 3, 263, 15


def plug(device):
    end = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    # Between virtual devices checksums are left undone and segments uncut; this header says so, and goes along.
    end.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    end.bind((device, ETH_P_ALL))
    end.setblocking(False)
    return end


def delays(dice):
    """When the copies of one frame arrive."""
    draw = dice.random()
    copies = 0 if draw < LOSS else 2 if draw < LOSS + DUPLICATION else 1
    return [dice.uniform(*DELAY_SECONDS) for _ in range(copies)]


def steady_delays(dice, seconds, loss=0):
    return [] if dice.random() < float(loss) else [float(seconds)]


def carry(ends, next_delays):
    under_way = []  # (due, to which end, frame)
    while True:
        wait = max(0, under_way[0][0] - time.monotonic()) if under_way else None
        for end in select.select([sys.stdin, *ends], [], [], wait)[0]:
            if end is sys.stdin:
                if not (line := sys.stdin.buffer.raw.readline()):
                    return
                next_delays = [float(line)].copy
                continue
            frame = end.recv(1 << 17)
            if len(under_way) >= FRAMES_MAX:
                continue
            for delay in next_delays():
                heapq.heappush(under_way, (time.monotonic() + delay, 1 - ends.index(end), frame))
        while under_way and under_way[0][0] <= time.monotonic():
            _, to, frame = heapq.heappop(under_way)
            with contextlib.suppress(OSError):  # a full device loses it, too
                ends[to].send(frame)


if __name__ == "__main__":
    left, right, seed, *steady = sys.argv[1:]
    dice = random.Random(seed)
    carry([plug(left), plug(right)], lambda: steady_delays(dice, *steady) if steady else delays(dice))
