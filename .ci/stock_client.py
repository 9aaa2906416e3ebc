"""Publishes, searches and downloads with the client that `stock-client` has generated."""

import importlib
import io
import json
import pkgutil
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeVar

import httpx
from neblo_client import Client, models
from neblo_client.api import default
from neblo_client.types import File

Found = TypeVar("Found")

program, work = sys.argv[1], Path(sys.argv[2])
calls = {
    it.name: importlib.import_module(f"{default.__name__}.{it.name}") for it in pkgutil.iter_modules(default.__path__)
}


def start(stack: ExitStack, name: str, *args: str) -> tuple[Client, str]:
    """Starts a node on loopback, and returns its client and its address."""
    (work / name).mkdir()
    (work / name / "neblo.toml").write_text('network = "test"\njoin_cost = 3\nlisten = ["/ip4/127.0.0.1/tcp/0"]\n')
    command = [program, "up", "--open", "--json", "--data-dir", work / name, *args]
    node = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
    stack.callback(node.kill)
    address = json.loads(node.stdout.readline())["bootstrap"][0]
    return Client(
        "http://neblo", httpx_args={"transport": httpx.HTTPTransport(uds=str(work / name / "neblo.sock"))}
    ), address


def call(name: str, client: Client, **request: object) -> Any:
    return calls[name].sync(client=client, **request)


def read_events(answer: File) -> list[dict]:
    events = [json.loads(line) for line in answer.payload]
    assert events[-1]["event"] != "error", events
    return events


def wait_for(find: Callable[[], Found]) -> Found:
    deadline = time.monotonic() + 90
    while not (found := find()):
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.1)
    return found


with ExitStack() as stack:
    mine, address = start(stack, "1")
    others = [start(stack, name, "--bootstrap", address)[0] for name in "234"]
    wait_for(lambda: all(call("get_status", it).ready for it in [mine, *others]))
    theirs = others[0]

    (work / "holiday.txt").write_text("See you on Sunday")
    read_events(call("post_publish", mine, body=models.PublishOptions(path=str(work / "holiday.txt"))))
    read_events(
        call("post_publish_bytes", mine, body=File(io.BytesIO(b"bytes")), neblo_request='{"name": "notes.txt"}')
    )
    search = models.SearchOptions(query="holiday", limit=10, timeout_ms=5000)
    hits = wait_for(
        lambda: [it for it in read_events(call("post_search", theirs, body=search)) if it["event"] == "hit"]
    )
    link = hits[0]["link"]
    assert call("get_view", theirs, target=link, range_="bytes=4-6").payload.read() == b"you"
    read_events(call("post_get", theirs, body=models.GetOptions(target=link, output=str(work / "got.txt"))))
    assert (work / "got.txt").read_text() == "See you on Sunday"

    # Each plain question is answered in the described form.
    for name in calls:
        if name.startswith("get_") and name not in ["get_view", "get_thumbnail", "get_picture"]:
            for client in [mine, theirs]:
                assert call(name, client) is not None, name
    # So is each failure.
    for name, request in [
        ("post_unpublish", {"body": models.UnpublishRequest(target="0" * 64)}),
        ("post_drafts_draft_preview", {"draft": -1}),
        ("get_view", {"target": "no link"}),
        ("get_view", {"target": link, "range_": "bytes=99-"}),
    ]:
        assert isinstance(call(name, theirs, **request), models.ErrorResponse), name
print("The generated client has published, searched and downloaded.")
