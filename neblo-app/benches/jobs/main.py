"""Times each job through each interface that offers it, at a usual size and at ten times that.

Five nodes with default settings form a circle on loopback, each in a process of its own. Their files are in TMPDIR.
One calls, one answers, and none of the two leads. The inputs follow from the seed, and each job checks its result.
Preparations and checks are not timed. A short job is timed several times, and the median counts.

The interfaces:
  command     the program. Its streams go through a port of `neblo connect`
  proxy       `neblo proxy`
  page        Chromium, with the page open. It counts from each input to the frame that shows the result
  API         Python's http.client on the node's socket, with 32 calls at once for many files
  Rust, Python, JavaScript
              the clients, through the drivers of their shared cases
  Files       an embedded node, which is the fifth member then, with 32 calls at once for many files
  framework   the handle of that node. If all members must run the program, it is five swarms in one process, on TCP
  exiftool, vips, direct
              other ways to do the same job

The table has the quickest interface's time and memory at the larger size. Memory is the peak of the node and the
driver, without mapped files, the browser and commands. It includes what the node holds from earlier jobs. The growths
are the highest of all interfaces. Each single figure goes to stderr as soon as it is known.

The last column judges each interface by the time beyond its own, which is measured right before each sample:
  command, proxy    the start of `true`, for each process
  API               a call of http.client whose answer lies ready, for each call
  the drivers       a command that does nothing, for each call
  page              the same action on a plain page: a request, some rows and a frame. A drop also sends its files

A bold figure misses a rule by more than its samples scatter, and the exit code is 1 then. Ten times the work may take
twelve times the time or memory. A job on one item may take twice as long beside ten times as many others. An interface
may take twice as long as the quickest, and no longer than vips. The cause of each failure follows the table.

It needs Linux, Node.js 26, Chromium, curl, ffmpeg, exiftool and vipsthumbnail. The drivers must lie beside the program:
  cargo build --release --workspace --bin neblo --bin bench-driver --example client_driver
"""

import re
import signal
import sys
import tempfile
from argparse import ArgumentParser, Namespace, RawDescriptionHelpFormatter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import product
from pathlib import Path
from random import Random
from traceback import extract_tb

from circle import Circle
from inputs import Inputs
from interfaces import EMBEDDED, INTERFACES, PEERS, start_caller
from jobs import JOBS
from table import FACTORS, Table
from trial import Job, Scene, Trial

# For a circle and a caller. Chromium's first start reads hundreds of MB from the disk.
START_SECONDS = 60


def parse_options() -> Namespace:
    titles = dict.fromkeys(f"  {job.title}, {job.size} {job.unit}" for job in JOBS)
    parser = ArgumentParser(
        prog="run PROGRAM",
        description=__doc__,
        epilog="\n".join(["The jobs, with their usual sizes:", *titles]),
        formatter_class=RawDescriptionHelpFormatter,
    )
    names = [*INTERFACES, *PEERS]
    parser.add_argument("--jobs", type=re.compile, default="", metavar="PATTERN", help="a part of their titles")
    parser.add_argument("--interfaces", nargs="+", choices=names, default=names, metavar="NAME")
    parser.add_argument("--scale", type=float, default=1, help="multiplies all sizes")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--deadline", type=float, default=25, metavar="SECONDS", help="of a job at one size")
    return parser.parse_args()


class Overdue(BaseException):
    """Code that handles the failures of calls must not catch it."""


@contextmanager
def limit_time(seconds: float) -> Iterator[None]:
    def interrupt(*_: object) -> None:
        raise Overdue(f"not done within {seconds:g} s")

    signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def describe(error: BaseException) -> str:
    """Names the benchmark's calls that have led to it, and their last line."""
    frames = [it for it in extract_tb(error.__traceback__) if Path(it.filename).parent == Path(__file__).parent]
    if isinstance(error, Overdue):
        frames.pop()  # the handler of the signal
    return f"{error!r} in {' > '.join(frame.name for frame in frames)}, at `{frames[-1].line}`"


class Runner:
    """Runs jobs in one circle, and replaces it after a failure."""

    def __init__(self, options: Namespace, inputs: Inputs, table: Table, interfaces: list[str]) -> None:
        self.options = options
        self.inputs = inputs
        self.table = table
        self.embeds = any(interface in EMBEDDED for interface in interfaces)
        self.circle: Circle | None = None

    def run(self, jobs: list[Job], interface: str) -> None:
        with ExitStack() as stack:
            caller = None
            for factor, job in product(FACTORS, jobs):
                if interface not in job.interfaces or self.table.has_failed(job, interface):
                    continue
                size = max(1, round(job.size * self.options.scale)) * factor
                try:
                    with limit_time(START_SECONDS):
                        self.circle = self.circle or Circle.start(self.inputs, self.embeds)
                        caller = caller or stack.enter_context(start_caller(interface, self.circle))
                    with limit_time(self.options.deadline):
                        trial = Trial(self.circle, caller, self.inputs, size)
                        job.take_samples(trial)
                    self.table.add(job, interface, trial)
                except (Exception, Overdue) as error:
                    self.table.add_failure(job, interface, f"at {size} {job.unit}: {describe(error)}")
                    stack.close()
                    self.close()
                    caller = None

    def close(self) -> None:
        if self.circle:
            self.circle.stop()
        self.circle = None


def plan(options: Namespace) -> Iterator[tuple[list[Job], list[str]]]:
    """Yields the jobs and the interfaces that share a circle."""
    for scene in Scene:
        jobs = [job for job in JOBS if job.scene == scene and options.jobs.search(job.title)]
        interfaces = [name for name in options.interfaces if any(name in job.interfaces for job in jobs)]
        if scene == Scene.MANY:
            yield from ((jobs, [interface]) for interface in interfaces)
        else:
            yield jobs, interfaces


def main() -> None:
    options = parse_options()
    table = Table(JOBS)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # All files stay until the end, because ext4 creates files slowly after many were deleted.
    with tempfile.TemporaryDirectory(prefix="neblo-bench-") as scratch:
        inputs = Inputs(Path(scratch), Random(options.seed))
        try:
            for jobs, interfaces in plan(options):
                with closing(Runner(options, inputs, table, interfaces)) as runner:
                    for interface in interfaces:
                        runner.run(jobs, interface)
        finally:
            print(table.format(), flush=True)
    sys.exit(table.has_misses())


if __name__ == "__main__":
    main()
