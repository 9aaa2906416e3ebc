"""Holds the figures to the rules, and prints them."""

import sys
from dataclasses import dataclass, field
from statistics import median

from inputs import MB
from interfaces import PEERS
from trial import Job, Trial

FACTORS = (1, 10)
MAX_GROWTH = 12
MAX_GROWTH_OF_ONE = 2
MAX_RATIO = 2
# A process takes some milliseconds to start, and the scheduler adds as many.
SPARE_SECONDS = 0.02
# Chromium takes about that long to load and draw a view.
SPARE_SECONDS_OF_PAGE = 0.25
HEADS = ["job", "usual size", "seconds", "growth", "MB", "growth", "times the quickest"]


@dataclass
class Result:
    """The figures of one interface, at each size."""

    interface: str
    sizes: list[int] = field(default_factory=list)
    seconds: list[float] = field(default_factory=list)
    megabytes: list[float] = field(default_factory=list)
    note: str = ""
    has_failed: bool = False

    def is_whole(self) -> bool:
        return len(self.sizes) == len(FACTORS)

    def exceeds(self, seconds: float) -> bool:
        spare = SPARE_SECONDS_OF_PAGE if self.interface == "page" else SPARE_SECONDS
        return self.interface not in PEERS and self.seconds[-1] > seconds + spare

    def compute_growth(self) -> float:
        return self.seconds[-1] / self.seconds[0]

    def compute_memory_growth(self) -> float:
        return self.megabytes[-1] / self.megabytes[0]


def mark(text: str, is_miss: bool) -> str:
    return f"**{text}**" if is_miss else text


def format_seconds(seconds: float) -> str:
    return f"{seconds:.2g}" if seconds < 10 else f"{seconds:.0f}"


def format_figures(job: Job, results: list[Result]) -> list[str]:
    """Returns the cells from the size to the memory's growth."""
    quickest = min(results, key=lambda it: it.seconds[-1])
    limit = MAX_GROWTH_OF_ONE if job.is_on_one_item() else MAX_GROWTH
    steep = [it for it in results if it.exceeds(limit * it.seconds[0])]
    named = [mark(f"{it.compute_growth():.1f} {it.interface}", True) for it in steep]
    memory_growth = max(it.compute_memory_growth() for it in results)
    return [
        f"{quickest.sizes[0]:,} {job.unit}",
        ", ".join(map(format_seconds, quickest.seconds)),
        ", ".join(named) or f"{max(it.compute_growth() for it in results):.1f}",
        "{:.0f}, {:.0f}".format(*quickest.megabytes) + (f"; {quickest.note}" if quickest.note else ""),
        mark(f"{memory_growth:.1f}", memory_growth > MAX_GROWTH),
    ]


def format_row(job: Job, results: list[Result]) -> list[str]:
    whole = sorted((it for it in results if it.is_whole()), key=lambda it: it.seconds[-1])
    own = [it for it in whole if it.interface not in PEERS]
    ratios = [mark(f"{it.interface} fails", True) for it in results if it.has_failed]
    for result in whole:
        least = whole[0].seconds[-1]
        text = result.interface if result is whole[0] else f"{result.interface} {result.seconds[-1] / least:.1f}"
        ratios.append(mark(text, result.exceeds(MAX_RATIO * least)))
    figures = format_figures(job, own) if own else [""] * 5
    return [job.title, *figures, ", ".join(ratios)]


class Table:
    def __init__(self, jobs: list[Job]) -> None:
        self.jobs = {job.title: job for job in jobs}
        self.results: dict[str, dict[str, Result]] = {title: {} for title in self.jobs}

    def find_result(self, job: Job, interface: str) -> Result:
        return self.results[job.title].setdefault(interface, Result(interface))

    def add(self, job: Job, interface: str, trial: Trial) -> None:
        result = self.find_result(job, interface)
        result.sizes.append(trial.size)
        result.seconds.append(median(trial.seconds))
        result.megabytes.append(trial.peak_bytes / MB)
        result.note = trial.note
        figures = f"{result.seconds[-1]:.4f} s, {result.megabytes[-1]:.1f} MB"
        print(f"{job.title}, {trial.size} {job.unit}, {interface}: {figures}", file=sys.stderr)

    def add_failure(self, job: Job, interface: str, cause: str) -> None:
        self.find_result(job, interface).has_failed = True
        print(f"{job.title}, {interface} fails {cause}", file=sys.stderr)

    def has_failed(self, job: Job, interface: str) -> bool:
        return self.results[job.title].get(interface, Result(interface)).has_failed

    def format(self) -> str:
        rows = [format_row(self.jobs[title], [*row.values()]) for title, row in self.results.items() if row]
        lines = [f"| {' | '.join(cells)} |" for cells in [HEADS, *rows]]
        return "\n".join([lines[0], "|---" * len(HEADS) + "|", *lines[1:]])

    def has_misses(self) -> bool:
        return "**" in self.format()
