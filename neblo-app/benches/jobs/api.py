"""Calls a node's HTTP API with the standard library alone."""

import json
import socket
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from streams import BLOCK, SocketCaller, Stream

# Calls at once. The Rust driver has the same number.
AT_ONCE = 32
HITS = 100
# The header of the frame that ends a direction. A lower one is the length of data.
END = 1 << 24


class FramedStream(Stream):
    def __init__(self, carrier: socket.socket, response: HTTPResponse) -> None:
        super().__init__(carrier)
        self.response = response
        self.missing = 0

    def send_block(self, block: memoryview) -> None:
        self.socket.sendall(len(block).to_bytes(4) + block)

    def receive_block(self) -> bytes:
        while not self.missing:
            header = self.response.fp.read(4)
            if not header or int.from_bytes(header) >= END:
                return b""
            self.missing = int.from_bytes(header)
        block = self.response.fp.read(min(self.missing, BLOCK))
        self.missing -= len(block)
        return block

    def close(self) -> None:
        self.socket.sendall(END.to_bytes(4))
        self.response.close()
        super().close()


def call_all(call: Callable[[str], Any], arguments: list[str]) -> list[Any]:
    pool = ThreadPoolExecutor(AT_ONCE)
    try:
        return list(pool.map(call, arguments))
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


class Api(SocketCaller):
    def __init__(self, data_dir: Path) -> None:
        self.path = str(data_dir / "neblo.sock")

    def connect(self) -> socket.socket:
        carrier = socket.socket(socket.AF_UNIX)
        carrier.connect(self.path)
        return carrier

    def send(self, route: str, body: object, **headers: str) -> tuple[socket.socket, HTTPResponse]:
        node = HTTPConnection("neblo")
        node.sock = carrier = self.connect()
        method, text = ("GET", None) if body is None else ("POST", json.dumps(body))
        node.request(method, f"/v1/{route}", text, {"content-type": "application/json", **headers})
        response = node.getresponse()
        assert response.status < HTTPStatus.BAD_REQUEST, (route, response.read())
        return carrier, response

    def follow(self, route: str, body: object = None) -> Iterator[Any]:
        """Yields each line of the answer. The request lasts as long as the iterator."""
        carrier, response = self.send(route, body)
        with carrier, response:
            for line in map(json.loads, response):
                assert not isinstance(line, dict) or line.get("event") != "error", (route, line)
                yield line

    def call(self, route: str, body: object = None) -> Any:
        """Returns the last line of the answer."""
        return [None, *self.follow(route, body)][-1]

    def status(self) -> Any:
        return self.call("status")

    def publish(self, paths: list[str]) -> None:
        call_all(lambda path: self.call("publish", {"path": path}), paths)

    def unpublish(self, text: str) -> None:
        self.call("unpublish", {"target": text})

    def get(self, links: list[str], folder: str) -> None:
        call_all(lambda link: self.call("get", {"target": link, "output": folder}), links)

    def find(self, query: str) -> list[Any]:
        events = self.follow("search", {"query": query, "limit": HITS, "timeout_ms": 5000})
        return [event for event in events if event["event"] == "hit"]

    def search(self, text: str) -> list[str]:
        return [hit["name"] for hit in self.find(text)]

    def browse(self) -> list[str]:
        return self.search("*")

    def list_own(self) -> list[str]:
        return [publication["name"] for publication in self.call("publications")]

    def fetch_thumbnail(self, link: str) -> bytes:
        carrier, response = self.send(f"thumbnail?{urlencode({'target': link})}", None)
        with carrier, response:
            return response.read()

    def post(self, name: str, text: str) -> str:
        receipt = self.call("topics/post", {"topic": name, "payload": b64encode(text.encode()).decode()})
        return receipt["withdrawal_token"]

    def withdraw(self, name: str, text: str) -> None:
        self.call("topics/withdraw", {"topic": name, "withdrawal_token": text})

    def list_posts(self, name: str) -> list[str]:
        events = self.follow("topics/list", {"topic": name})
        return [b64decode(event["payload"]).decode() for event in events if event["event"] == "posted"]

    def listen(self, name: str) -> str:
        self.listening = self.follow("listen", {"name": name})
        self.listener = next(self.listening)
        return self.listener["address"]

    def ready(self) -> None:
        assert next(self.listening)["event"] == "ready"

    def dial(self, name: str) -> None:
        self.hold(self.follow("dial", {"address": name}))

    def accept(self) -> None:
        self.hold(self.follow("accept", {"id": self.listener["id"]}))

    def hold(self, events: Iterator[Any]) -> None:
        self.connection = {"id": next(events)["id"]}
        self.events = events

    def open_stream(self) -> None:
        upgraded = self.send("streams/open", self.connection, connection="upgrade", upgrade="neblo-stream")
        self.stream = FramedStream(*upgraded)

    def close(self) -> None:
        self.call("close", self.connection)


class EmptyApi(Api):
    """Has no node. Its answer lies ready, so a call takes only Python's own time."""

    def __init__(self) -> None:
        self.far_end = socket.socket(socket.AF_UNIX)

    def connect(self) -> socket.socket:
        self.far_end.close()
        carrier, self.far_end = socket.socketpair()
        self.far_end.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
        return carrier
