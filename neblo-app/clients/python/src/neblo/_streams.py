"""One stream of a connection, as a pair of asyncio's streams."""

import asyncio
from contextlib import suppress
from typing import Any

from ._discovery import Endpoint
from ._http import Call
from ._tasks import cancel_from_anywhere, spawn

# The headers of frames without data. A lower header is the length of the data that follows.
END = 1 << 24
ABORT = 2 << 24
REFUSE = 3 << 24
MAX_FRAME = 1 << 20


class Reader(asyncio.StreamReader):
    """Reads a stream. If the writer has not finished, it raises `ConnectionResetError` after the last byte."""

    _is_broken = False

    def _feed_break(self) -> None:
        # `set_exception` would hide the bytes that have arrived.
        self._is_broken = True
        self.feed_eof()

    def _check_end(self) -> None:
        if self._is_broken:
            raise ConnectionResetError("the stream broke before its end") from None

    def at_eof(self) -> bool:
        return super().at_eof() and not self._is_broken

    async def read(self, n: int = -1) -> bytes:
        data = await super().read(n)
        if n < 0 or (n > 0 and not data):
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


class FrameTransport(asyncio.Transport):
    """Puts a stream's bytes into frames on its socket. A socket alone cannot tell an end from a break."""

    def __init__(self, call: Call, reader: Reader) -> None:
        super().__init__()
        self._call = call
        self._reader = reader
        self._has_room = asyncio.Event()
        self._has_room.set()
        self._is_reading = True
        self._is_closing = False
        self._is_drain_cancelled = False
        self.is_writing = True
        self.has_failed = False
        reader.set_transport(self)
        self.task = spawn(self._receive_frames())
        self.task.add_done_callback(self._release)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self.has_failed or not self.is_writing:
            raise BrokenPipeError("the stream takes no more bytes")
        view = memoryview(data).cast("B")
        for start in range(0, len(view), MAX_FRAME):
            part = view[start : start + MAX_FRAME]
            self._call.writer.write(len(part).to_bytes(4, "big") + part)

    async def drain(self) -> None:
        self._is_drain_cancelled = True
        # A writer that never has to wait must still let the node's refusal in.
        await asyncio.sleep(0)
        if not self.task.done():
            await self._call.writer.drain()
        self._is_drain_cancelled = False
        if self.has_failed:
            raise BrokenPipeError("the other end takes no more bytes")

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self.end_writing(END)

    def end_writing(self, header: int) -> None:
        if self.is_writing:
            self.is_writing = False
            self.has_failed |= header == ABORT
            self._call.writer.write(header.to_bytes(4, "big"))
            self._close_if_done()

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        self.end_writing(ABORT if self._is_drain_cancelled else END)
        self._end_reading(ABORT)

    def abort(self) -> None:
        self.has_failed = True
        self.is_writing = False
        self._is_closing = True
        self.task.cancel()

    def get_write_buffer_size(self) -> int:
        return self._call.writer.transport.get_write_buffer_size()

    def pause_reading(self) -> None:
        self._has_room.clear()

    def resume_reading(self) -> None:
        self._has_room.set()

    def _end_reading(self, header: int) -> None:
        if self._is_reading:
            self._is_reading = False
            if header == END:
                self._reader.feed_eof()
            else:
                self._reader._feed_break()
            self._has_room.set()
            self._close_if_done()

    def _close_if_done(self) -> None:
        """The node closes its side of the socket once it has all bytes."""
        if not (self._is_reading or self.is_writing or self._is_closing):
            self._is_closing = True
            with suppress(OSError):
                self._call.writer.write_eof()

    async def _receive_frames(self) -> None:
        socket = self._call.reader
        while await self._has_room.wait():
            header = int.from_bytes(await socket.readexactly(4), "big")
            if header < END:
                data = await socket.readexactly(header)
                if self._is_reading:
                    self._reader.feed_data(data)
            elif header == REFUSE:
                self.has_failed = True
            else:
                self._end_reading(header)

    def _release(self, task: asyncio.Task[None]) -> None:
        is_orderly = self._is_closing and not task.cancelled() and isinstance(task.exception(), EOFError)
        self.has_failed |= not is_orderly or self.get_write_buffer_size() > 0
        self.is_writing = False
        self._is_closing = True
        self._end_reading(ABORT)
        self._call.writer.transport.abort()


class Writer(asyncio.StreamWriter):
    """Writes a stream.

    `write_eof` ends your direction, and you can still read. `close` ends both. Prefer `async with writer:`,
    which resets the stream after an exception. So the other end does not take half a message for a whole one.
    """

    def __init__(self, frames: FrameTransport) -> None:
        super().__init__(frames, asyncio.Protocol(), None, asyncio.get_running_loop())
        self._frames = frames

    async def drain(self) -> None:
        """Waits while the other end does not read. If you cancel that, `close` breaks the stream."""
        await self._frames.drain()

    async def wait_closed(self) -> None:
        """Waits until your node has all bytes. Only `Connection.close` tells that the other end has them."""
        await asyncio.wait([self._frames.task])
        if self._frames.has_failed:
            raise BrokenPipeError("the stream broke before all its bytes were sent")

    def reset(self) -> None:
        """Breaks the stream, so that the other end gets an error. Unsent bytes may be dropped."""
        self._frames.abort()

    async def __aenter__(self) -> "Writer":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not None:
            self.reset()
            return
        self.close()
        try:
            await self.wait_closed()
        except asyncio.CancelledError:
            self.reset()
            raise

    def __del__(self) -> None:
        # asyncio would close a forgotten writer, which looks like the end of its message.
        if self._frames.is_writing:
            cancel_from_anywhere(self._frames.task)


class StreamGroup:
    """The open streams of one connection."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._open: set[FrameTransport] = set()
        self.is_closing = False

    async def request(self, path: str, source_id: str) -> tuple[Reader, Writer]:
        """Opens or accepts a stream."""
        call = await Call.start(self._endpoint, path, {"id": source_id}, upgrades=True)
        reader = Reader()
        frames = FrameTransport(call, reader)
        self._open.add(frames)
        frames.task.add_done_callback(lambda _: self._open.discard(frames))
        if self.is_closing:
            frames.end_writing(ABORT)
        return reader, Writer(frames)

    def end_writing(self) -> None:
        """Tells the node that no stream has further bytes. It waits for that before it closes the connection."""
        self.is_closing = True
        for frames in self._open:
            frames.end_writing(ABORT)
