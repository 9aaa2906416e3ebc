"""Starts the programs that the tests need."""

import json
import os
import signal
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from subprocess import PIPE, Popen, check_output
from typing import Any

import neblo

NEBLO = Path(os.environ["NEBLO"])
EXAMPLES = Path(__file__).parents[4] / "examples"


@contextmanager
def start(*command: str | Path, **variables: str) -> Iterator[Popen[str]]:
    inherited = {name: value for name, value in os.environ.items() if name != "NEBLO_TOKEN"}
    with Popen(command, stdin=PIPE, stdout=PIPE, text=True, bufsize=1, env=inherited | variables) as process:
        try:
            yield process
        finally:
            process.terminate()


async def dial_new(node: neblo.Node, address: str, **options: Any) -> neblo.Connection:
    """Dials a listener that has just started. On a busy machine, the caller's catalogue may not have it yet."""
    while True:
        with suppress(neblo.NotFound):
            return await node.dial(address, **options)


class Member:
    def __init__(self, data_dir: str) -> None:
        self.data_dir = Path(data_dir)
        self._process: Popen[bytes] | None = None

    async def find(self) -> neblo.Node:
        return await neblo.find_node(self.data_dir)

    def run(self, *args: str) -> list[Any]:
        return list(map(json.loads, check_output([NEBLO, *args, "--json", "--data-dir", self.data_dir]).splitlines()))

    def grant(self, *args: str) -> str:
        return self.run("grant", *args)[0]["token"]

    def start_program(self, *command: str | Path) -> AbstractContextManager[Popen[str]]:
        return start(*command, NEBLO_DATA_DIR=str(self.data_dir))

    def start(self) -> None:
        """Starts a member that is off, in a process of its own."""
        self.kill()
        self._process = Popen([NEBLO, "up", "--json", "--data-dir", self.data_dir], stdout=PIPE)
        assert b"bootstrap" in self._process.stdout.readline()

    @contextmanager
    def suspend(self) -> Iterator[None]:
        """Freezes a member that has a process of its own."""
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        if self._process:
            with self._process:
                self._process.kill()


@contextmanager
def run_circle(size: int) -> Iterator[list[Member]]:
    with start(NEBLO, "demo", "--circle", "--json", "--nodes", str(size)) as demo:
        members = [Member(member["data_dir"]) for member in json.loads(demo.stdout.readline())["members"]]
        try:
            yield members
        finally:
            for member in members:
                member.kill()
    assert demo.returncode == 0
    assert not members[0].data_dir.exists()
