"""A bad cable between two network devices, for kernels without netem: frames are lost, delayed, doubled and reordered.

usage: chaos_cable.py DEVICE DEVICE SEED

Carries frames both ways until its standard input ends.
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


def carry(ends, dice):
    under_way = []  # (due, to which end, frame)
    while True:
        wait = max(0, under_way[0][0] - time.monotonic()) if under_way else None
        for end in select.select([sys.stdin, *ends], [], [], wait)[0]:
            if end is sys.stdin:
                return
            frame, draw = end.recv(1 << 17), dice.random()
            if draw < LOSS or len(under_way) >= FRAMES_MAX:
                continue
            for _ in range(2 if draw < LOSS + DUPLICATION else 1):
                heapq.heappush(under_way, (time.monotonic() + dice.uniform(*DELAY_SECONDS), 1 - ends.index(end), frame))
        while under_way and under_way[0][0] <= time.monotonic():
            _, to, frame = heapq.heappop(under_way)
            with contextlib.suppress(OSError):  # a full device loses it, too
                ends[to].send(frame)


if __name__ == "__main__":
    *devices, seed = sys.argv[1:]
    carry([plug(device) for device in devices], random.Random(seed))
