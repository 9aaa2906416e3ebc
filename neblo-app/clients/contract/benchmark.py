"""Measures the three clients in turn. Each calls the same Rust program, through the same two nodes."""

import sys
import time
from argparse import ArgumentParser
from contextlib import ExitStack
from statistics import median

from drivers import CLIENTS, Driver, connect, start_driver, transfer
from processes import run_circle

parser = ArgumentParser(description=__doc__)
parser.add_argument("--runs", type=int, default=7)
parser.add_argument("--mib", type=int, default=128, help="the size of each transfer")
parser.add_argument("--requests", type=int, default=200, help="the number of each kind in a run")
OPTIONS = parser.parse_args()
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


def measure(near: Driver, far: Driver, address: str) -> dict[str, float]:
    connect(near, far, address)
    rates = [measure_rate(far, near), measure_rate(near, far)]
    far.run("echo")
    near.run("time_requests", size=1, text="new")
    times = [median(near.run("time_requests", size=OPTIONS.requests, text=stream)) for stream in ("open", "new")]
    near.run("end")
    near.run("close")
    print(*(f"{figure:.2f}" for figure in rates + times), near.process.args[-1].name, file=sys.stderr)
    return dict(zip(RATES + TIMES, rates + times, strict=True))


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
        runs = [{client: measure(near, far, address) for client, near in callers.items()} for _ in range(OPTIONS.runs)]
    figures = {client: {key: median(run[client][key] for run in runs) for key in RATES + TIMES} for client in CLIENTS}
    print(*(f"{title:>16}" for title in ("medians", *RATES, *TIMES, "stalled, KiB")))
    for client, own in figures.items():
        print(f"{client:>16}", *(f"{figure:16.2f}" for figure in own.values()), f"{growth[client]:+16}")
    share = min(own[key] / figures["rust"][key] for own in figures.values() for key in RATES)
    extra = max(own[key] - figures["rust"][key] for own in figures.values() for key in TIMES)
    if share < LEAST_SHARE or extra > MAX_EXTRA_MS or max(growth.values()) > MAX_GROWTH_KIB:
        sys.exit(f"the limits are {LEAST_SHARE} of Rust's rate, {MAX_EXTRA_MS} ms more, and {MAX_GROWTH_KIB} KiB")


main()
