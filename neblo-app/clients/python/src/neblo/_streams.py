"""The writing side of a stream, and the calls that make streams."""

import asyncio
from collections.abc import Iterable
from ssl import SSLContext
from typing import Any, Literal, cast

from ._discovery import Endpoint
from ._errors import logger
from ._http import Call
from ._reader import Reader, ReaderProtocol
from ._tasks import cancel_from_anywhere
from ._transport import FrameTransport

CLOSED_EARLY = "the connection was closed before `write_eof` or `close` of the writer"


class Writer(asyncio.StreamWriter):
    """Writes a stream.

    `write_eof` ends your direction, and you can still read. `close` ends both. Prefer `async with writer:`,
    which resets the stream after an exception. So the other end does not take half a message for a whole one.
    """

    _protocol: ReaderProtocol

    def __init__(self, frames: FrameTransport, is_accepted: bool) -> None:
        super().__init__(frames, frames.get_protocol(), None, asyncio.get_running_loop())
        self._frames = frames
        self._is_accepted = is_accepted
        self._is_drain_cancelled = False
        self._is_closed = False
        # The program has had the stream's failure, or waits for it.
        self._is_informed = False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self._check_failure()
        if self._is_closed or not self._frames.is_writing:
            raise BrokenPipeError("this program has ended the stream")
        super().write(data)

    def writelines(self, data: Iterable[bytes | bytearray | memoryview]) -> None:
        self.write(b"".join(data))

    async def drain(self) -> None:
        """Waits while the other end does not read.

        While it waits, and after you have cancelled it, `close` breaks the stream after its last byte.
        A `drain` that returns prevents that, and so does `write_eof`.
        """
        self._is_drain_cancelled = True
        # A writer that never has to wait must still let the node's refusal in.
        await asyncio.sleep(0)
        await self._protocol.has_room.wait()
        self._is_drain_cancelled = False
        self._check_failure()

    async def start_tls(self, sslcontext: SSLContext, *, server_hostname: str | None = None, **timeouts: Any) -> None:
        """Goes on with TLS, also under uvloop. The end that has accepted the stream is the server.

        As with asyncio, a handshake that fails or is cancelled ends the stream.
        """
        await self.drain()
        self._protocol.has_tls = True
        # uvloop's own call takes only uvloop's transports. That of asyncio works with any loop.
        loop = cast(asyncio.BaseEventLoop, asyncio.get_running_loop())
        options = {"server_side": self._is_accepted, "server_hostname": server_hostname, **timeouts}
        try:
            transport = await asyncio.BaseEventLoop.start_tls(
                loop, self.transport, self._protocol, sslcontext, **options
            )
        except BaseException as error:
            self._protocol.is_closed_here = True
            self._protocol.connection_lost(error if isinstance(error, Exception) else None)
            raise
        if transport is None:
            raise ConnectionResetError("the stream has ended in the handshake") from self._frames.failure
        self._transport = transport

    def close(self) -> None:
        if self._is_closed:
            return
        self._is_closed = self._protocol.is_closed_here = True
        if self._is_drain_cancelled and self._frames.is_writing:
            self._frames.break_writing("its writer was closed after a cancelled `drain`")
            self._frames.close()
        else:
            self._frames.task.add_done_callback(self._report_failure)
            super().close()
        if self.transport is self._frames:
            self._protocol.reader._feed_break(ConnectionAbortedError("this program has closed it"))
        else:
            # TLS waits for the other end's last word.
            self._frames.resume_reading()

    async def wait_closed(self) -> None:
        """Waits until your node has all bytes. Only `Connection.close` tells that the other end has them."""
        self._is_informed = True
        try:
            await asyncio.wait([self._frames.task])
        except asyncio.CancelledError:
            self._is_informed = False
            raise
        self._check_failure()

    def reset(self) -> None:
        """Breaks the stream, so that the other end gets an error. Unsent bytes may be dropped."""
        self._is_informed = True
        self._frames.abort()

    def _check_failure(self) -> None:
        if failure := self._frames.failure:
            self._is_informed = True
            raise BrokenPipeError(f"the stream broke before all its bytes were sent: {failure}") from failure

    def _report_failure(self, task: asyncio.Task[Any]) -> None:
        if self._frames.failure and self._frames.has_written and not (self._is_informed or task.cancelled()):
            logger.warning("the last bytes of a closed stream may be lost: %s", self._frames.failure)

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
        if self._frames.is_writing and not self.is_closing() and self.transport.get_protocol() is self._protocol:
            cancel_from_anywhere(self._frames.task)


class StreamGroup:
    """The open streams of one connection."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._open: set[FrameTransport] = set()
        self.is_closing = False

    async def request(self, verb: Literal["open", "accept"], source_id: str) -> tuple[Reader, Writer]:
        call = await Call.start(self._endpoint, f"/v1/streams/{verb}", {"id": source_id}, upgrades=True)
        protocol = ReaderProtocol()
        frames = FrameTransport(call.socket, protocol)
        call.hand_over(frames)
        self._open.add(frames)
        frames.task.add_done_callback(lambda _: self._open.discard(frames))
        if self.is_closing:
            frames.prepare_for_close(CLOSED_EARLY)
        return protocol.reader, Writer(frames, is_accepted=verb == "accept")

    def end_writing(self) -> None:
        """Tells the node that no stream has further bytes. It waits for that before it closes the connection."""
        self.is_closing = True
        for frames in self._open:
            frames.prepare_for_close(CLOSED_EARLY)
