"""Starts a driver for each client, and sends it commands."""

import json
import os
import re
import secrets
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import Popen
from typing import Any

from processes import NEBLO, Member, start

# A project outside the checkout, which has the packed client.
JAVASCRIPT = Path(os.environ["NEBLO_JAVASCRIPT"])
CLIENTS = {
    "rust": [NEBLO.parent / "examples/client_driver"],
    "python": [sys.executable, Path(__file__).with_name("driver.py")],
    "javascript": ["node", JAVASCRIPT / "driver.mjs"],
}
# Only a call that hangs takes so many seconds.
HANG_LIMIT = 120


class Driver:
    def __init__(self, process: Popen[str]) -> None:
        self.process = process

    def begin(self, verb: str, **fields: object) -> None:
        print(json.dumps({"verb": verb, "seconds": HANG_LIMIT, **fields}), file=self.process.stdin)

    def finish(self) -> Any:
        answer = json.loads(self.process.stdout.readline())
        assert "error" not in answer, (answer, self.process.args)
        return answer["result"]

    def run(self, verb: str, **fields: object) -> Any:
        self.begin(verb, **fields)
        return self.finish()

    def attempt(self, verb: str, **fields: object) -> str | None:
        """Returns the name of the error."""
        self.begin(verb, **fields)
        return json.loads(self.process.stdout.readline()).get("error")

    def measure_memory(self) -> int:
        """Returns the bytes that the process has in memory, without mapped files."""
        return int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[1]) << 10


@contextmanager
def start_driver(client: str, member: Member, **variables: str) -> Iterator[Driver]:
    with start(*CLIENTS[client], NEBLO_DATA_DIR=str(member.data_dir), **variables) as process:
        yield Driver(process)


def connect(near: Driver, far: Driver, address: str | None = None) -> None:
    """Gives both a connection with one stream. Without an address, `far` starts a listener."""
    address = address or far.run("listen", name=secrets.token_hex(8))
    far.run("ready")
    # On a busy machine, the caller's catalogue may not have the listener yet.
    while error := near.attempt("dial", name=address):
        assert error == "NotFound"
    far.run("accept")
    near.run("open_stream")
    far.run("accept_stream")


def transfer(sender: Driver, receiver: Driver, size: int) -> None:
    before = receiver.run("count")["received"]
    sender.begin("write", size=size)
    receiver.run("read", size=size)
    sender.finish()
    assert receiver.run("count")["received"] == before + size
