"""Calls the node's API. Each call has a socket of its own, so a slow one holds up no other."""

import asyncio
import json
from collections.abc import AsyncGenerator
from contextlib import closing
from http import HTTPStatus
from typing import Any

import h11

from ._discovery import Endpoint, Socket
from ._errors import Error, Forbidden, NodeTooOld, NotRunning, decode_error

Json = dict[str, Any]

# Seconds between attempts to reach a node that is off.
RECONNECT_PAUSE = 0.25
# The longest answer or event. The longest post takes 11 KiB.
MAX_ANSWER = 1 << 20
STOPPED = "the NEBLO node has stopped"


class Call:
    """One request and its answer."""

    def __init__(self, socket: Socket) -> None:
        self.reader, self.writer = socket
        self._http = h11.Connection(h11.CLIENT)
        self._body = b""

    @classmethod
    async def start(cls, endpoint: Endpoint, path: str, request: Json | None, *, upgrades: bool = False) -> "Call":
        """Sends a request, and waits until the node has accepted it."""
        headers = [("host", "127.0.0.1"), ("content-type", "application/json"), endpoint.header]
        if upgrades:
            headers += [("connection", "upgrade"), ("upgrade", "neblo-stream")]
        call = cls(await _connect(endpoint))
        try:
            call._send(path, headers, request)
            await call._check_status()
        except BaseException:
            call.close()
            raise
        return call

    def close(self) -> None:
        self.writer.close()

    async def read_answer(self) -> Any:
        while await self._read_more():
            pass
        return json.loads(self._body or b"{}")

    async def read_event(self) -> Json:
        while b"\n" not in self._body:
            if not await self._read_more():
                raise NotRunning(STOPPED)
        line, self._body = self._body.split(b"\n", 1)
        event: Json = json.loads(line)
        if event["event"] == "error":
            raise decode_error(event)
        return event

    def _send(self, path: str, headers: list[tuple[str, str]], request: Json | None) -> None:
        body = b"" if request is None else json.dumps(request).encode()
        method = "GET" if request is None else "POST"
        head = h11.Request(method=method, target=path, headers=[*headers, ("content-length", str(len(body)))])
        self.writer.write(b"".join(self._http.send(part) or b"" for part in (head, h11.Data(body), h11.EndOfMessage())))

    async def _check_status(self) -> None:
        head = await self._receive()
        if not isinstance(head, h11.Response) or head.status_code == HTTPStatus.OK:
            return
        error = (await self.read_answer()).get("error", {"message": f"the node answers {head.status_code}"})
        if head.status_code == HTTPStatus.NOT_FOUND and "reason" not in error:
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
                # The bytes behind the head may belong to a stream.
                is_head = self._http.their_state is h11.SEND_RESPONSE
                reading = self.reader.readuntil(b"\r\n\r\n") if is_head else self.reader.read(1 << 16)
                self._http.receive_data(await reading)
        except (OSError, EOFError, asyncio.LimitOverrunError, h11.RemoteProtocolError):
            raise NotRunning(STOPPED) from None
        return part


async def _connect(endpoint: Endpoint) -> Socket:
    try:
        return await endpoint.connect()
    except (FileNotFoundError, ConnectionRefusedError):
        raise NotRunning(endpoint.off_message) from None
    except PermissionError:
        raise Forbidden("the NEBLO node belongs to another user: ask for a token from `neblo grant`") from None
    except OSError as error:
        raise NotRunning(f"cannot reach the NEBLO node: {error}") from None


async def ask(endpoint: Endpoint, path: str, request: Json | None) -> Any:
    with closing(await Call.start(endpoint, path, request)) as call:
        return await call.read_answer()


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
