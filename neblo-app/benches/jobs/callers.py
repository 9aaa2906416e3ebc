"""Makes a job's calls, and counts the time that the language or the browser needs for them by itself."""

import time
from collections.abc import Callable
from statistics import median
from timeit import repeat
from typing import Any

from drivers import Driver
from streams import SocketCaller

# These use a connection that is open already, so they start no process and get no allowance.
STREAM_VERBS = {"open_stream", "request", "write", "read", "count", "drop", "close"}


class Caller:
    def __init__(
        self, interface: str, driver: Driver | SocketCaller, process_ids: list[int], call_nothing: Callable[[], object]
    ) -> None:
        self.interface = interface
        self.driver = driver
        # The processes whose memory counts.
        self.process_ids = process_ids
        self.call_nothing = call_nothing
        self.empty_seconds = 0.0
        self.own_seconds = 0.0

    def begin_sample(self) -> None:
        self.empty_seconds = median(repeat(self.call_nothing, number=1, repeat=3))
        self.own_seconds = 0.0

    def read_clock(self) -> float:
        return time.perf_counter()

    def run(self, verb: str, **fields: object) -> Any:
        if verb not in STREAM_VERBS:
            self.own_seconds += self.empty_seconds
        return self.driver.run(verb, **fields)


class PageCaller(Caller):
    """Its driver times each action in the browser, and so its clock runs only while the user waits."""

    def __init__(self, driver: Driver, process_ids: list[int]) -> None:
        super().__init__("page", driver, process_ids, lambda: None)
        self.waited_seconds = 0.0

    def read_clock(self) -> float:
        return self.waited_seconds

    def run(self, verb: str, **fields: object) -> Any:
        answer = self.driver.run(verb, **fields)
        self.waited_seconds += answer["seconds"]
        self.own_seconds += answer["own_seconds"]
        return answer["names"]
