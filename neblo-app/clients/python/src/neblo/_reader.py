"""The reading side of a stream, and the protocol that feeds it."""

import asyncio
import sys
from typing import Any


class Reader(asyncio.StreamReader):
    """Reads a stream. If the writer has not finished, it raises `ConnectionResetError` after the last byte.

    Cancelling a call loses no bytes, not even those of a `read` to the end.
    """

    # asyncio sets these three.
    _buffer: bytearray
    _eof: bool
    _paused: bool
    _break: Exception | None = None

    def _feed_break(self, cause: Exception) -> None:
        # `set_exception` would hide the bytes that have arrived.
        if not self._eof:
            self._break = cause
            self.feed_eof()

    def _check_end(self) -> None:
        if self._break:
            raise ConnectionResetError(f"the stream broke before its end: {self._break}") from self._break

    def at_eof(self) -> bool:
        return super().at_eof() and not self._break

    async def read(self, n: int = -1) -> bytes:
        if n < 0:
            # asyncio's own call collects the bytes in a list, which a timeout drops.
            try:
                return await self.readexactly(sys.maxsize)
            except asyncio.IncompleteReadError as end:
                return end.partial
        data = await super().read(n)
        if n > 0 and not data:
            self._check_end()
        return data

    async def readexactly(self, n: int) -> bytes:
        try:
            return await super().readexactly(n)
        except asyncio.IncompleteReadError:
            self._check_end()
            raise

    async def readuntil(self, separator: Any = b"\n") -> bytes:
        try:
            return await super().readuntil(separator)
        except asyncio.IncompleteReadError:
            self._check_end()
            raise


class ReaderProtocol(asyncio.Protocol):
    """Connects a transport with a reader and a writer."""

    def __init__(self) -> None:
        self.reader = Reader()
        self.has_room = asyncio.Event()
        self.has_room.set()
        self.has_tls = False
        self.is_closed_here = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # The reader pauses this transport, also below TLS. So TLS holds no bytes back that a break would drop.
        self.reader.set_transport(transport)

    def data_received(self, data: bytes) -> None:
        self.reader.feed_data(data)

    def eof_received(self) -> bool:
        self.reader.feed_eof()
        # TLS cannot end one direction alone.
        return not self.has_tls

    def connection_lost(self, exc: Exception | None) -> None:
        # Python 3.10 reports the orderly end of TLS only in this way. A break sets `is_closed_here`.
        if sys.version_info < (3, 11) and self.has_tls and not self.is_closed_here:
            self.reader.feed_eof()
        self.reader._feed_break(exc or ConnectionAbortedError("this program has closed it"))
        self.has_room.set()

    def pause_writing(self) -> None:
        self.has_room.clear()

    def resume_writing(self) -> None:
        self.has_room.set()

    def take_unread(self, transport: asyncio.Transport) -> bytes:
        """Empties the reader, because another protocol takes over."""
        unread = bytes(self.reader._buffer)
        self.reader._buffer.clear()
        if self.reader._paused:
            self.reader._paused = False
            asyncio.get_running_loop().call_soon(transport.resume_reading)
        return unread
