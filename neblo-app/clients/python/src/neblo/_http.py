"""Calls the node's API. Each call has a socket of its own, so a slow one holds up no other."""

import asyncio
import errno
import json
from collections.abc import AsyncGenerator
from contextlib import closing
from http import HTTPStatus
from typing import Any, cast

import h11

from ._discovery import Endpoint
from ._errors import Error, Forbidden, NodeTooOld, NotRunning, create_error, decode_error
from ._tasks import spawn

Json = dict[str, Any]

# Seconds between attempts to reach a node that is off.
RECONNECT_PAUSE = 0.25
# The longest answer or event. The longest post takes 11 KiB.
MAX_ANSWER = 1 << 20
STOPPED = "the NEBLO node has stopped"
NO_DESCRIPTOR = "this process is at its limit of open files, and each call takes one: try again when one has ended"

# The cancelled calls of `ask_once` that have an answer, or may still get one.
_unclaimed: dict[object, asyncio.Task[Any]] = {}


class Call(asyncio.Protocol):
    """One request and its answer."""

    socket: asyncio.Transport

    def __init__(self) -> None:
        self._http = h11.Connection(h11.CLIENT)
        self._body = b""
        # The parser has bytes that nobody has looked at.
        self._has_news = asyncio.Event()
        self._cause_of_end: Exception | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.socket = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        if self._has_news.is_set():
            self.socket.pause_reading()
        self._http.receive_data(data)
        self._has_news.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._cause_of_end = exc
        self._http.receive_data(b"")
        self._has_news.set()

    def hand_over(self, protocol: asyncio.Protocol) -> None:
        """Gives the socket to a stream, with all that has come behind the answer's head."""
        data, has_ended = self._http.trailing_data
        self.socket.set_protocol(protocol)
        protocol.data_received(data)
        if has_ended:
            protocol.connection_lost(self._cause_of_end)

    @classmethod
    async def start(cls, endpoint: Endpoint, path: str, request: Json | None, *, upgrades: bool = False) -> "Call":
        """Sends a request, and waits until the node has accepted it."""
        headers = _write_headers(endpoint)
        if upgrades:
            headers += [("connection", "upgrade"), ("upgrade", "neblo-stream")]
        call = cls()
        await _connect(endpoint, call)
        try:
            call._send(path, headers, request)
            await call._check_status()
        except BaseException:
            call.close()
            raise
        return call

    def close(self) -> None:
        self.socket.close()

    async def exchange(self, endpoint: Endpoint, path: str, request: Json) -> Any:
        with closing(self):
            self._send(path, _write_headers(endpoint), request)
            await self._check_status()
            return await self.read_answer()

    async def read_answer(self) -> Any:
        while await self._read_more():
            pass
        return _parse(self._body or b"{}")

    async def read_event(self) -> Json:
        while b"\n" not in self._body:
            if not await self._read_more():
                raise NotRunning(STOPPED)
        line, self._body = self._body.split(b"\n", 1)
        event: Json = _parse(line)
        if event["event"] == "error":
            raise decode_error(event)
        return event

    def _send(self, path: str, headers: list[tuple[str, str]], request: Json | None) -> None:
        body = b"" if request is None else json.dumps(request).encode()
        method = "GET" if request is None else "POST"
        head = h11.Request(method=method, target=path, headers=[*headers, ("content-length", str(len(body)))])
        if self.socket.is_closing():
            raise NotRunning(STOPPED) from self._cause_of_end
        self.socket.write(b"".join(self._http.send(part) or b"" for part in (head, h11.Data(body), h11.EndOfMessage())))

    async def _check_status(self) -> None:
        head = await self._receive()
        if not isinstance(head, h11.Response) or head.status_code == HTTPStatus.OK:
            return
        error = (await self.read_answer()).get("error", {"message": f"the node answers {head.status_code}"})
        is_unknown = head.status_code == HTTPStatus.NOT_FOUND or "unknown field" in error["message"]
        if is_unknown and "reason" not in error:
            raise NodeTooOld("the running NEBLO node is too old for this program: upgrade `neblo`, and restart it")
        raise decode_error(error)

    async def _read_more(self) -> bool:
        """Returns false at the end of the body."""
        if len(self._body) > MAX_ANSWER:
            raise Error("the node's answer has no end")
        part = await self._receive()
        if isinstance(part, h11.Data):
            self._body += part.data
        return isinstance(part, h11.Data)

    async def _receive(self) -> object:
        try:
            while (part := self._http.next_event()) is h11.NEED_DATA:
                self._has_news.clear()
                if not self.socket.is_closing():
                    self.socket.resume_reading()
                await self._has_news.wait()
        except h11.RemoteProtocolError as error:
            raise NotRunning(STOPPED) from self._cause_of_end or error
        return part


def _write_headers(endpoint: Endpoint) -> list[tuple[str, str]]:
    return [("host", "127.0.0.1"), ("content-type", "application/json"), endpoint.header]


def _parse(text: bytes) -> Any:
    try:
        return json.loads(text)
    except ValueError as error:
        raise Error(f"cannot understand the node's answer: {error}") from error


async def _connect(endpoint: Endpoint, call: Call) -> None:
    try:
        await endpoint.connect(call)
    except (FileNotFoundError, ConnectionRefusedError) as error:
        raise NotRunning(endpoint.off_message) from error
    except PermissionError as error:
        raise Forbidden("the NEBLO node belongs to another user: ask for a token from `neblo grant`") from error
    except OSError as error:
        if error.errno == errno.EMFILE:
            raise create_error("limit", NO_DESCRIPTOR, is_retryable=True, retry_after=1) from error
        raise NotRunning(f"cannot reach the NEBLO node: {error}") from error


async def ask(endpoint: Endpoint, path: str, request: Json | None) -> Any:
    with closing(await Call.start(endpoint, path, request)) as call:
        return await call.read_answer()


async def ask_once(endpoint: Endpoint, path: str, request: Json) -> Any:
    """Like `ask`. But a cancelled call goes on. The next equal call gets its answer, and sends nothing."""
    key = (endpoint.address, endpoint.header, path, json.dumps(request))
    while earlier := _unclaimed.get(key):
        if not earlier.done():
            await asyncio.wait([earlier])
        elif _has_succeeded(_unclaimed.pop(key)):
            return earlier.result()

    def forget_failure(task: asyncio.Task[Any]) -> None:
        if _unclaimed.get(key) is task and not _has_succeeded(task):
            del _unclaimed[key]

    call = Call()
    await _connect(endpoint, call)
    asking = spawn(call.exchange(endpoint, path, request))
    try:
        await asyncio.wait([asking])
    except asyncio.CancelledError:
        _unclaimed[key] = asking
        asking.add_done_callback(forget_failure)
        raise
    return asking.result()


def _has_succeeded(task: asyncio.Task[Any]) -> bool:
    return not (task.cancelled() or task.exception())


async def subscribe(endpoint: Endpoint, path: str, request: Json) -> AsyncGenerator[Json | NotRunning, None]:
    """Yields the events of a long call, and one error each time that the node goes. Then it sends `request` again."""
    is_off = False
    while True:
        try:
            with closing(await Call.start(endpoint, path, request)) as call:
                while True:
                    yield await call.read_event()
                    is_off = False
        except NotRunning as error:
            if not is_off:
                yield error
            is_off = True
        await asyncio.sleep(RECONNECT_PAUSE)
