"""A program's end of a connection."""

import asyncio
from functools import partial

from ._discovery import Endpoint
from ._errors import create_error
from ._http import Call, Json, ask
from ._streams import Reader, StreamGroup, Writer
from ._tasks import PendingCall, spawn


class Connection:
    """An encrypted connection between two programs that do not know each other.

    It outlives its relays, but not a restart of either node. `async with connection:` closes it.
    """

    def __init__(self, endpoint: Endpoint, call: Call, connection_id: str) -> None:
        self._endpoint = endpoint
        self._id = connection_id
        self._streams = StreamGroup(endpoint)
        self._accepting = PendingCall(partial(self._streams.request, "/v1/streams/accept", connection_id))
        self._closing: asyncio.Task[None] | None = None
        self._end = spawn(_wait_for_end(call))
        # The node holds the connection while this call is open.
        self._lease = spawn(asyncio.Event().wait(), owner=self)
        self._lease.add_done_callback(lambda _: call.close())

    async def open_stream(self) -> tuple[Reader, Writer]:
        """Opens a stream, without a round trip to the other end. It waits while you hold 256 streams."""
        return await self._streams.request("/v1/streams/open", self._id)

    async def accept_stream(self) -> tuple[Reader, Writer]:
        """Waits for the next stream that the other end opens. Cancelling the call loses none."""
        return await self._accepting.wait()

    def is_closed(self) -> bool:
        """Returns whether it has ended, or is closing."""
        return self._streams.is_closing or self._end.done()

    async def is_resuming(self) -> bool:
        """Returns whether it has lost its path, and waits for another one."""
        return bool(await ask(self._endpoint, "/v1/resuming", {"id": self._id}))

    async def close(self) -> None:
        """Closes the connection, and waits until the other end has all bytes that you wrote. Unfinished streams break.

        It waits while bytes move, and 30 s more. It raises an `Error` if any may be lost.
        """
        await asyncio.shield(self._start_closing())

    async def wait_until_closed(self) -> None:
        """Waits until the connection has ended. It raises an `Error` unless an end has closed it in order."""
        await asyncio.shield(self._end)

    def _start_closing(self) -> asyncio.Task[None]:
        self._streams.end_writing()
        self._closing = self._closing or spawn(self._request_close())
        return self._closing

    async def _request_close(self) -> None:
        try:
            await ask(self._endpoint, "/v1/close", {"id": self._id})
        finally:
            # The node reports the end on the other socket, at the same moment.
            await asyncio.wait([self._end], timeout=1)
            self._lease.cancel()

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
