"""Accepts connections, and listens again after a restart of the node."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from functools import partial
from typing import NoReturn, TypeVar

from ._connection import Connection, request_connection
from ._discovery import Endpoint
from ._errors import Error, NotRunning, create_error, logger
from ._http import RECONNECT_PAUSE, Json, subscribe
from ._reader import Reader
from ._streams import StreamGroup, Writer
from ._tasks import PendingCall, spawn

T = TypeVar("T")
Events = AsyncGenerator[Json | NotRunning, None]
Handler = Callable[[Reader, Writer], Awaitable[object]]


class Registration:
    """Follows the node's id for a listener, which changes with each restart."""

    def __init__(self, listening: Json) -> None:
        self._listening = listening
        self._failure: Exception | None = None
        self._is_ready_or_failed = asyncio.Event()

    async def follow(self, events: Events) -> None:
        try:
            async with aclosing(events):
                async for event in events:
                    self._handle(event)
        except Exception as error:
            self.fail(error)

    def _handle(self, event: Json | NotRunning) -> None:
        if isinstance(event, NotRunning):
            self._is_ready_or_failed.clear()
        elif event["event"] == "ready":
            self._is_ready_or_failed.set()
        elif event["event"] == "listening":
            if event["address"] != self._listening["address"]:
                raise create_error("ended", "the node has a new identity, so the listener has lost its address")
            self._listening = event

    def fail(self, error: Exception) -> None:
        self._failure = error
        self._is_ready_or_failed.set()

    async def wait_for_id(self) -> str:
        await self._is_ready_or_failed.wait()
        if self._failure:
            raise self._failure
        return str(self._listening["id"])

    async def call_across_restarts(self, call: Callable[[str], Awaitable[T]]) -> T:
        while True:
            listener_id = await self.wait_for_id()
            try:
                return await call(listener_id)
            except Error as error:
                if error.reason not in ("not_running", "ended"):
                    raise
            await asyncio.sleep(RECONNECT_PAUSE)


class Listener:
    """Accepts anonymous connections at its `address`. It waits while the node is off.

    It ends when you close it or drop it, and with your program. `async with listener:` closes it.
    """

    def __init__(self, endpoint: Endpoint, listening: Json, events: Events) -> None:
        async def accept(listener_id: str) -> Connection:
            return await request_connection(endpoint, "/v1/accept", {"id": listener_id})

        accept_stream = partial(StreamGroup(endpoint).request, "accept")
        registration = self._registration = Registration(listening)
        self.address: str = listening["address"]
        self._following = spawn(registration.follow(events), owner=self)
        self._next_connection = PendingCall(lambda: registration.call_across_restarts(accept))
        self._next_stream = PendingCall(lambda: registration.call_across_restarts(accept_stream))

    async def ready(self) -> None:
        """Waits until others can dial it for the first time since the node's start. It has no deadline."""
        await self._registration.wait_for_id()

    async def accept(self) -> Connection:
        """Waits for the next connection. Cancelling the call loses none."""
        return await self._next_connection.wait()

    async def accept_stream(self) -> tuple[Reader, Writer]:
        """Waits for the next stream of any caller. Use it in place of `accept`. Cancelling the call loses none."""
        return await self._next_stream.wait()

    async def serve(self, handler: Handler) -> NoReturn:
        """Runs `handler` for each stream. Returning from that closes the stream, and an exception resets it.

        The logger `neblo` gets each such exception. Cancelling the call cancels the handlers.
        When the listener ends, the call raises an `Error`, and the handlers go on.
        """
        handlers: set[asyncio.Task[None]] = set()
        try:
            while True:
                task = spawn(_run_handler(handler, *await self.accept_stream()))
                handlers.add(task)
                task.add_done_callback(handlers.discard)
        except asyncio.CancelledError:
            for task in handlers:
                task.cancel()
            raise

    async def serve_protocol(self, create_protocol: Callable[[], asyncio.BaseProtocol]) -> NoReturn:
        """Gives each stream to a new protocol, as `loop.create_server` does. aiohttp's server is such a factory."""
        while True:
            _, writer = await self.accept_stream()
            try:
                protocol = create_protocol()
                writer.transport.set_protocol(protocol)
                protocol.connection_made(writer.transport)
            except Exception:
                writer.reset()
                logger.exception("a protocol has failed, so its stream is reset")

    def close(self) -> None:
        """Refuses new callers. The connections and streams that you have accepted go on."""
        self._following.cancel()
        self._registration.fail(create_error("ended", "the listener is closed"))
        # A cancelled call may hold a caller, who would wait for good.
        self._next_connection.drop()
        self._next_stream.drop()

    async def __aenter__(self) -> "Listener":
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


async def start_listener(endpoint: Endpoint, request: Json) -> Listener:
    events = subscribe(endpoint, "/v1/listen", request)
    first = await anext(events)
    if isinstance(first, NotRunning):
        await events.aclose()
        raise first
    listener = Listener(endpoint, first, events)
    # A task that is cancelled before its first step would not close the events.
    try:
        await asyncio.sleep(0)
    except asyncio.CancelledError:
        listener.close()
        raise
    return listener


async def _run_handler(handler: Handler, reader: Reader, writer: Writer) -> None:
    try:
        async with writer:
            await handler(reader, writer)
    except Exception as error:
        # Any caller can cause the first kind, so that gets one line.
        if error.__cause__ and error.__cause__ in (reader._break, writer._frames.failure):
            logger.warning("a handler has ended early, because %s", error)
        else:
            logger.exception("a handler has failed, so its stream is reset")
