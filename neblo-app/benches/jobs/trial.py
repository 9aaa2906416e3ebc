"""One job at one size through one interface, and its instruments."""

import os
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum, auto
from pathlib import Path

from callers import Caller
from circle import Circle
from inputs import Inputs

# A job that is over sooner runs again, until it has so many samples.
SHORT_SECONDS = 0.25
SHORT_SAMPLES = 3


def read_memory(process_id: int, key: str) -> int:
    """Returns the bytes that the system states under this key."""
    return int(re.search(rf"{key}:\s*(\d+)", Path(f"/proc/{process_id}/status").read_text())[1]) << 10


def read_processor_seconds() -> float:
    """Counts all processes, because decoders have their own."""
    user, nice, system = map(int, Path("/proc/stat").read_text().split()[1:4])
    return (user + nice + system) / os.sysconf("SC_CLK_TCK")


@dataclass
class Trial:
    circle: Circle
    caller: Caller
    inputs: Inputs
    size: int
    seconds: list[float] = field(default_factory=list)
    # What the language or the browser needs by itself, for each sample.
    own_seconds: list[float] = field(default_factory=list)
    peak_bytes: int = 0
    note: str = ""

    @contextmanager
    def measure(self, clock: Callable[[], float] | None = None) -> Iterator[None]:
        """Takes one sample."""
        clock = clock or self.caller.read_clock
        # The node's syncs would wait for the inputs.
        os.sync()
        for process_id in self.caller.process_ids:
            Path(f"/proc/{process_id}/clear_refs").write_text("5")  # resets the peak
        self.caller.begin_sample()
        began = clock()
        yield
        self.seconds.append(clock() - began)
        self.own_seconds.append(self.caller.own_seconds)
        peaks = (read_memory(it, "VmHWM") - read_memory(it, "RssFile") for it in self.caller.process_ids)
        self.peak_bytes = max(self.peak_bytes, sum(peaks))

    def list_added_seconds(self) -> list[float]:
        return [seconds - own for seconds, own in zip(self.seconds, self.own_seconds, strict=True)]


class Scene(Enum):
    """The jobs of a scene share a circle."""

    # Its jobs leave many publications behind, so each interface gets a new circle.
    MANY = auto()
    KEEPER = auto()
    FILES = auto()
    PROGRAMS = auto()
    SWARMS = auto()


@dataclass(frozen=True)
class Job:
    """Jobs with one title share a row."""

    title: str
    size: int
    unit: str
    scene: Scene
    interfaces: tuple[str, ...]
    run: Callable[[Trial], None]

    def take_samples(self, trial: Trial) -> None:
        """In the other scenes, a second run would change the sizes of later jobs."""
        end = time.monotonic() + SHORT_SECONDS
        self.run(trial)
        if self.scene in (Scene.FILES, Scene.PROGRAMS):
            while len(trial.seconds) < SHORT_SAMPLES and time.monotonic() < end:
                self.run(trial)

    def is_on_one_item(self) -> bool:
        return self.unit == "others"
