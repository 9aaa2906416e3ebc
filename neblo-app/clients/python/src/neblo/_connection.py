"""A program's end of a connection."""

import asyncio
from dataclasses import dataclass
from functools import partial

from ._discovery import Endpoint
from ._errors import create_error, logger
from ._http import Call, Json, ask
from ._reader import Reader
from ._streams import StreamGroup, Writer
from ._tasks import PendingCall, spawn


@dataclass(frozen=True)
class ConnectionStats:
    """The bytes that a connection has carried, with their framing, and its round trip.

    `rtt` is a moving average in seconds. It is `None` until the present path is measured.
    """

    sent_bytes: int
    received_bytes: int
    rtt: float | None


class Connection:
    """An encrypted connection between two programs that do not know each other.

    It outlives its relays, but not a restart of either node. `async with connection:` closes it.
    """

    def __init__(self, endpoint: Endpoint, call: Call, connection_id: str) -> None:
        self._endpoint = endpoint
        self._id = connection_id
        self._streams = StreamGroup(endpoint)
        self._accepting = PendingCall(partial(self._streams.request, "accept", connection_id))
        self._closing: asyncio.Task[None] | None = None
        self._waiting_closers = 0
        self._end = spawn(_wait_for_end(call))
        # The node holds the connection while this call is open.
        self._lease = spawn(asyncio.Event().wait(), owner=self)
        self._lease.add_done_callback(lambda _: call.close())

    async def open_stream(self) -> tuple[Reader, Writer]:
        """Opens a stream, without a round trip to the other end. It waits while you hold 256 streams."""
        return await self._streams.request("open", self._id)

    async def accept_stream(self) -> tuple[Reader, Writer]:
        """Waits for the next stream that the other end opens. Cancelling the call loses none."""
        return await self._accepting.wait()

    def is_closed(self) -> bool:
        """Returns whether it has ended, or is closing."""
        return self._streams.is_closing or self._end.done()

    async def is_resuming(self) -> bool:
        """Returns whether it has lost its path, and waits for another one."""
        return bool(await ask(self._endpoint, "/v1/resuming", {"id": self._id}))

    async def stats(self) -> ConnectionStats:
        """Returns its round trip, and the bytes that it has carried."""
        answer = await ask(self._endpoint, "/v1/stats", {"id": self._id})
        rtt = None if answer["rtt_ms"] is None else answer["rtt_ms"] / 1000
        return ConnectionStats(answer["sent_bytes"], answer["received_bytes"], rtt)

    async def close(self) -> None:
        """Closes the connection, and waits until the other end has all bytes that you wrote.

        The node waits while bytes move, and up to 60 s more. An `Error` says that some may be lost.
        Cancelled, the call still closes.
        End your writers first. The reader of an unfinished one gets an error, and the logger `neblo` warns you.
        """
        closing = self._start_closing()
        self._waiting_closers += 1
        try:
            await asyncio.wait([closing])
        finally:
            self._waiting_closers -= 1
        closing.result()

    async def wait_until_closed(self) -> None:
        """Waits until the connection has ended. It raises an `Error` unless an end has closed it in order."""
        await asyncio.wait([self._end])
        self._end.result()

    def _release(self) -> None:
        """Leaves the connection to its open streams. The node closes it after the last one."""
        self._lease.cancel()

    def _start_closing(self) -> asyncio.Task[None]:
        self._streams.end_writing()
        if not self._closing:
            self._closing = spawn(self._request_close())
            self._closing.add_done_callback(self._report_failure)
        return self._closing

    def _report_failure(self, closing: asyncio.Task[None]) -> None:
        if not (self._waiting_closers or closing.cancelled()) and closing.exception():
            logger.warning("closing a connection has failed: %s", closing.exception())

    async def _request_close(self) -> None:
        try:
            await ask(self._endpoint, "/v1/close", {"id": self._id})
        finally:
            # The node reports the end on the other socket, at the same moment.
            await asyncio.wait([self._end], timeout=1)
            self._release()

    async def __aenter__(self) -> "Connection":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            await self.close()
        else:
            self._start_closing()


async def request_connection(endpoint: Endpoint, path: str, request: Json) -> Connection:
    """Dials or accepts."""
    call = await Call.start(endpoint, path, request)
    try:
        return Connection(endpoint, call, (await call.read_event())["id"])
    except BaseException:
        call.close()
        raise


async def _wait_for_end(call: Call) -> None:
    while (event := (await call.read_event())["event"]) != "closed":
        if event == "broken":
            raise create_error("aborted", "the anonymous connection broke")
