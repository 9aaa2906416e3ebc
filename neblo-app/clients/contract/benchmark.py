"""Measures the three clients in turn. Each calls the same Rust program, through the same two nodes."""

import math
import sys
import time
from argparse import ArgumentParser
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from statistics import median

from drivers import CLIENTS, Driver, connect, start_driver, transfer
from processes import run_circle

parser = ArgumentParser(description=__doc__)
parser.add_argument("--runs", type=int, default=7)
parser.add_argument("--mib", type=int, default=128, help="the size of each transfer")
parser.add_argument("--requests", type=int, default=200, help="the number of each kind in a run")
OPTIONS = parser.parse_args()
BATCH = 5
STALL_SECONDS = 3
LEAST_SHARE = 0.5
MAX_EXTRA_MS = 1
MAX_GROWTH_KIB = 1024
RATES = ("down, MiB/s", "up, MiB/s")
TIMES = ("request, ms", "on a new stream")


def measure_rate(sender: Driver, receiver: Driver) -> float:
    began = time.perf_counter()
    transfer(sender, receiver, OPTIONS.mib << 20)
    return OPTIONS.mib / (time.perf_counter() - began)


def measure(callers: dict[str, Driver], far: Driver, address: str) -> Iterator[tuple[str, str, float]]:
    """Yields each sample of one run, with its client and its title."""
    for client, near in callers.items():
        connect(near, far, address)
        yield client, RATES[0], measure_rate(far, near)
        yield client, RATES[1], measure_rate(near, far)
        far.run("echo")
        near.run("time_requests", size=1, text="new")
    # The clients take short turns, because the machine's speed varies by more than they differ.
    for title, stream in zip(TIMES, ("open", "new"), strict=True):
        for client, near in [*callers.items()] * math.ceil(OPTIONS.requests / BATCH):
            yield from ((client, title, took) for took in near.run("time_requests", size=BATCH, text=stream))
    for near in callers.values():
        near.run("end")
        near.run("close")


def measure_growth(near: Driver, far: Driver, address: str) -> int:
    """Returns the KiB by which `near` grows while it reads nothing of an endless stream."""
    connect(near, far, address)
    before = near.measure_memory()
    assert far.attempt("write", seconds=STALL_SECONDS) == "Timeout"
    return (near.measure_memory() - before) >> 10


def main() -> None:
    with run_circle(5) as circle, ExitStack() as drivers:
        far = drivers.enter_context(start_driver("rust", circle[1]))
        address = far.run("listen", name="benchmark")
        callers = {client: drivers.enter_context(start_driver(client, circle[2])) for client in CLIENTS}
        growth = {client: measure_growth(near, far, address) for client, near in callers.items()}
        samples = defaultdict(list)
        for run in range(OPTIONS.runs):
            print(f"run {run + 1} of {OPTIONS.runs}", file=sys.stderr)
            for client, title, sample in measure(callers, far, address):
                samples[client, title].append(sample)
    figures = {client: {title: median(samples[client, title]) for title in RATES + TIMES} for client in CLIENTS}
    print(*(f"{title:>16}" for title in ("medians", *RATES, *TIMES, "stalled, KiB")))
    for client, own in figures.items():
        print(f"{client:>16}", *(f"{figure:16.2f}" for figure in own.values()), f"{growth[client]:+16}")
    share = min(own[key] / figures["rust"][key] for own in figures.values() for key in RATES)
    extra = max(own[key] - figures["rust"][key] for own in figures.values() for key in TIMES)
    if share < LEAST_SHARE or extra > MAX_EXTRA_MS or max(growth.values()) > MAX_GROWTH_KIB:
        sys.exit(f"the limits are {LEAST_SHARE} of Rust's rate, {MAX_EXTRA_MS} ms more, and {MAX_GROWTH_KIB} KiB")


main()
