"""A mock of the node's API, for what a real node does rarely or only after a long wait. The test gives each answer."""

import asyncio
import json
from collections import defaultdict
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import neblo
from neblo._frames import Decoder


@dataclass
class MockCall:
    """A request that has come."""

    headers: dict[str, str]
    fields: dict[str, Any]
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    has_head: bool = False

    def send(self, *events: object, status: int = 200) -> None:
        if not self.has_head:
            self.has_head = True
            self.writer.write(b"HTTP/1.1 %d Mock\r\n\r\n" % status)
        self.writer.writelines(json.dumps(event).encode() + b"\n" for event in events)

    def answer(self, body: object, status: int = 200) -> None:
        self.send(body, status=status)
        self.writer.close()

    def upgrade(self) -> None:
        self.writer.write(b"HTTP/1.1 101 Mock\r\nconnection: upgrade\r\nupgrade: neblo-stream\r\n\r\n")

    def close(self) -> None:
        self.writer.transport.abort()

    async def read_stream(self) -> tuple[bytes, list[int]]:
        """Waits until the program closes the socket. Returns its bytes, and the headers of its other frames."""
        items = list(Decoder().decode(await self.reader.read()))
        return b"".join(it for it in items if isinstance(it, bytes)), [it for it in items if isinstance(it, int)]


class MockNode:
    def __init__(self, data_dir: Path) -> None:
        self.data_dir = data_dir
        self.calls: list[MockCall] = []
        self._waiting: defaultdict[str, asyncio.Queue[MockCall]] = defaultdict(asyncio.Queue)

    async def receive(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            request, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().splitlines()
        except asyncio.IncompleteReadError:
            # The program has cancelled the call before its first byte.
            writer.close()
            return
        headers = dict(line.split(": ", 1) for line in lines)
        fields = json.loads(await reader.readexactly(int(headers["content-length"])) or "{}")
        self.calls.append(call := MockCall(headers, fields, reader, writer))
        self._waiting[request.split()[1].removeprefix("/v1/")].put_nowait(call)

    async def take(self, path: str) -> MockCall:
        return await self._waiting[path].get()

    async def begin(self, path: str, work: Coroutine[Any, Any, Any]) -> tuple[asyncio.Future[Any], MockCall]:
        """Starts a call of the client, and waits for its request."""
        return asyncio.ensure_future(work), await self.take(path)

    async def find(self, **options: Any) -> neblo.Node:
        finding, call = await self.begin("framework", neblo.find_node(self.data_dir, **options))
        call.answer({})
        return await finding

    async def listen(self) -> tuple[neblo.Listener, MockCall]:
        """Returns a listener that is ready, and the call that holds it."""
        listening, call = await self.begin("listen", (await self.find()).listen("name"))
        call.send({"event": "listening", "id": "first", "address": "address"}, {"event": "ready"})
        return await listening, call

    async def dial(self) -> tuple[neblo.Connection, MockCall]:
        dialling, call = await self.begin("dial", (await self.find()).dial("address"))
        call.send({"event": "connected", "id": "connection"})
        return await dialling, call

    async def open_stream(self) -> tuple[neblo.Reader, neblo.Writer, MockCall]:
        opening, call = await self.begin("streams/open", (await self.dial())[0].open_stream())
        call.upgrade()
        return *await opening, call


@asynccontextmanager
async def run_mock(data_dir: Path) -> AsyncIterator[MockNode]:
    node = MockNode(data_dir)
    server = await asyncio.start_unix_server(node.receive, data_dir / "neblo.sock")
    try:
        yield node
    finally:
        server.close()
        for call in node.calls:
            call.close()
