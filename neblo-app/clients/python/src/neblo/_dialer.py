"""The connection of an HTTP client to one service. It is dialled on demand, and again after it has ended."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from ._connection import Connection
from ._errors import Error, create_error, logger
from ._reader import Reader
from ._streams import Writer
from ._tasks import spawn

# Seconds without a new stream after which a connection is left to its open streams.
# It would otherwise tell the service when its user goes offline.
IDLE_TIMEOUT = 120


class Dialer:
    def __init__(self, dial: Callable[[], Awaitable[Connection]]) -> None:
        self._dial = dial
        self._connection: Connection | None = None
        # All requests wait for this one task. It outlives them, so a dial may take longer than their timeouts.
        self._connecting: asyncio.Task[Connection] | None = None
        self._waiting_requests = 0
        self._idle_timer: asyncio.TimerHandle | None = None

    async def open_stream(self) -> tuple[Reader, Writer]:
        connection = await self._wait_for_connection()
        try:
            return await connection.open_stream()
        except Error as error:
            if error.reason != "ended":
                raise
        # The connection has ended a moment ago, and no byte of the request has left.
        if connection is self._connection:
            self._release()
        return await (await self._wait_for_connection()).open_stream()

    def close(self) -> None:
        """Ends a dial, and leaves the connection to its open streams. A later stream dials again."""
        if self._connecting:
            self._connecting.cancel()
        self._connecting = None
        self._release()

    async def _wait_for_connection(self) -> Connection:
        if not self._connecting or self._connecting.done():
            self._connecting = spawn(self._connect())
        connecting = self._connecting
        self._waiting_requests += 1
        try:
            await asyncio.wait([connecting])
        finally:
            self._waiting_requests -= 1
        if connecting.cancelled():
            raise create_error("ended", "the HTTP client is closed")
        return connecting.result()

    async def _connect(self) -> Connection:
        connection = self._connection
        # Another task may release the connection during the check.
        if not (connection and await _is_usable(connection) and connection is self._connection):
            self._release()
            try:
                connection = self._connection = await self._dial()
            except Error as error:
                if not self._waiting_requests:
                    logger.warning("a dial has failed, and no request waits for it: %s", error)
                raise
        if self._idle_timer:
            self._idle_timer.cancel()
        self._idle_timer = asyncio.get_running_loop().call_later(IDLE_TIMEOUT, self._release)
        return connection

    def _release(self) -> None:
        if self._idle_timer:
            self._idle_timer.cancel()
        if self._connection:
            self._connection._release()
        self._connection = None


async def _is_usable(connection: Connection) -> bool:
    """A connection without a path may wait for 15 minutes, while a dial soon says that the service is off."""
    # If the node cannot answer, the dial reports why.
    with suppress(Error):
        return not (connection.is_closed() or await connection.is_resuming())
    return False
