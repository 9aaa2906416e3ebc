"""Holds the figures to the rules, and prints them."""

import sys
from dataclasses import dataclass, field
from decimal import Decimal
from statistics import median

from inputs import MB
from interfaces import PEERS
from trial import Job, Trial

FACTORS = (1, 10)
MAX_GROWTH = 12
MAX_GROWTH_OF_ONE = 2
MAX_RATIO = 2
# No interface may be slower than this peer.
PACEMAKER = "vips"
HEADS = ["job", "size", "seconds", "growth", "MB", "growth", "times the quickest"]


def compute_scatter(samples: list[float]) -> float:
    """Returns their median absolute deviation."""
    middle = median(samples)
    return median(abs(sample - middle) for sample in samples)


def exceeds(samples: list[float], factor: float, others: list[float]) -> bool:
    """Says whether the samples are longer than so many times the others, by more than their scatter."""
    return median(samples) - compute_scatter(samples) > factor * (median(others) + compute_scatter(others))


@dataclass
class Result:
    """The trials of one interface, one for each size."""

    interface: str
    trials: list[Trial] = field(default_factory=list)
    failure: str = ""

    def is_whole(self) -> bool:
        return len(self.trials) == len(FACTORS)

    def compute_seconds(self) -> float:
        return median(self.trials[-1].seconds)

    def compute_growth(self) -> float:
        return self.compute_seconds() / median(self.trials[0].seconds)

    def compute_memory_growth(self) -> float:
        return self.trials[-1].peak_bytes / self.trials[0].peak_bytes

    def grows_more_than(self, factor: float) -> bool:
        return exceeds(self.trials[-1].seconds, factor, self.trials[0].seconds)


def mark(text: str, is_miss: bool) -> str:
    return f"**{text}**" if is_miss else text


def format_seconds(seconds: float) -> str:
    """Rounds to two digits, and writes no exponent."""
    return f"{Decimal(f'{seconds:.1e}'):f}"


def format_figures(job: Job, results: list[Result]) -> list[str]:
    """Returns the cells from the size to the memory's growth. The first result is the quickest."""
    trial = results[0].trials[-1]
    limit = MAX_GROWTH_OF_ONE if job.is_on_one_item() else MAX_GROWTH
    steep = [mark(f"{it.interface} {it.compute_growth():.1f}", True) for it in results if it.grows_more_than(limit)]
    memory_growth = max(it.compute_memory_growth() for it in results)
    megabytes = f"{trial.peak_bytes / MB:.0f}"
    return [
        f"{trial.size:,} {job.unit}",
        format_seconds(median(trial.seconds)),
        ", ".join(steep) or f"{max(it.compute_growth() for it in results):.1f}",
        f"{megabytes}; {trial.note}" if trial.note else megabytes,
        mark(f"{memory_growth:.1f}", memory_growth > MAX_GROWTH),
    ]


def format_ratio(result: Result, quickest: Result) -> str:
    if result is quickest:
        return result.interface
    added = result.trials[-1].list_added_seconds()
    ratio = max(1, median(added) / quickest.compute_seconds())
    text = f"{result.interface} {ratio:.1f}" if ratio < 10 else f"{result.interface} {ratio:.0f}"
    if result.interface == "page":
        text += f" ({format_seconds(result.compute_seconds())} s)"
    limit = 1 if quickest.interface == PACEMAKER else MAX_RATIO
    return mark(text, result.interface not in PEERS and exceeds(added, limit, quickest.trials[-1].seconds))


def format_row(job: Job, results: list[Result]) -> list[str]:
    whole = sorted((it for it in results if it.is_whole()), key=Result.compute_seconds)
    own = [it for it in whole if it.interface not in PEERS]
    ratios = [format_ratio(it, whole[0]) for it in whole]
    failures = [mark(f"{it.interface} fails", True) for it in results if it.failure]
    figures = format_figures(job, own) if own else [""] * 5
    return [job.title, *figures, ", ".join(ratios + failures)]


class Table:
    def __init__(self, jobs: list[Job]) -> None:
        self.jobs = {job.title: job for job in jobs}
        self.results: dict[str, dict[str, Result]] = {title: {} for title in self.jobs}

    def find_result(self, job: Job, interface: str) -> Result:
        return self.results[job.title].setdefault(interface, Result(interface))

    def add(self, job: Job, interface: str, trial: Trial) -> None:
        self.find_result(job, interface).trials.append(trial)
        times = f"{median(trial.seconds):.4f} s, {median(trial.own_seconds):.4f} s of them its own"
        figures = f"{times}, {trial.peak_bytes / MB:.1f} MB"
        print(f"{job.title}, {trial.size} {job.unit}, {interface}: {figures}", file=sys.stderr)

    def add_failure(self, job: Job, interface: str, cause: str) -> None:
        result = self.find_result(job, interface)
        result.failure = f"{job.title}: {interface} fails {cause}"
        print(result.failure, file=sys.stderr)

    def has_failed(self, job: Job, interface: str) -> bool:
        return bool(self.results[job.title].get(interface, Result(interface)).failure)

    def format(self) -> str:
        """Returns Markdown. The cause of each failure follows the table."""
        rows = [format_row(self.jobs[title], [*row.values()]) for title, row in self.results.items() if row]
        lines = [f"| {' | '.join(cells)} |" for cells in [HEADS, *rows]]
        failures = [f"\n{it.failure}" for row in self.results.values() for it in row.values() if it.failure]
        return "\n".join([lines[0], "|---" * len(HEADS) + "|", *lines[1:], *failures])

    def has_misses(self) -> bool:
        return "**" in self.format()
