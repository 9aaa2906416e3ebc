"""One stream of a connection, as a transport of asyncio."""

import asyncio
from asyncio.constants import _SendfileMode
from asyncio.transports import _FlowControlMixin
from collections import deque
from typing import Any

from ._errors import logger
from ._frames import ABORT, END, REFUSE, Decoder, encode_data, encode_header
from ._reader import ReaderProtocol
from ._tasks import spawn

# Apps expect addresses, and trust loopback or their own address. RFC 5737 reserves these two for documentation.
PLACEHOLDER_ADDRESSES = {"peername": ("192.0.2.1", 0), "sockname": ("192.0.2.2", 80)}


class FrameTransport(_FlowControlMixin, asyncio.Protocol):
    """The transport for the program's protocol, and the protocol for the socket to the node."""

    # `start_tls` asks for this, and for `_force_close`.
    _start_tls_compatible = True
    # `loop.sendfile` asks for this, for the base class and for `_protocol_paused`.
    _sendfile_compatible = _SendfileMode.FALLBACK

    def __init__(self, socket: asyncio.Transport, protocol: ReaderProtocol) -> None:
        self._loop = asyncio.get_running_loop()
        super().__init__(dict(PLACEHOLDER_ADDRESSES), self._loop)
        self._socket = socket
        self._protocol: Any = protocol
        self._first_protocol = protocol
        self._decoder = Decoder()
        # What the protocol has yet to get. The socket pauses with it, so this is two reads at most.
        self._input: deque[bytes | int] = deque()
        self._is_paused = False
        # The protocol was told to stop writing.
        self._protocol_paused = False
        # END or ABORT, once the protocol has had it.
        self._last_input: int | None = None
        self._is_closing = False
        self._is_socket_lost = False
        self.has_written = False
        self._is_lost = asyncio.Event()
        self.is_writing = True
        # The reason why written bytes may not arrive.
        self.failure: Exception | None = None
        # It ends with the stream. Cancelling it, as the end of the loop does, resets the stream.
        self.task = spawn(self._is_lost.wait())
        self.task.add_done_callback(self._abandon)
        protocol.connection_made(self)

    # The program calls these.

    def get_protocol(self) -> Any:
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """The new protocol also gets what waits in the reader, because the other end may have sent that at once."""
        former, self._protocol = self._protocol, protocol
        # `loop.sendfile` only borrows the transport, and reads nothing.
        is_borrowed = type(protocol).__name__ == "_SendfileFallbackProtocol"
        if former is protocol or is_borrowed or not isinstance(former, ReaderProtocol):
            return
        if self._is_lost.is_set():
            # `start_tls` has yet to queue its `connection_made`.
            self._loop.call_soon(self._loop.call_soon, protocol.connection_lost, self.failure)
            return
        self._input.extendleft(filter(None, [self._last_input, former.take_unread(self)]))
        self._last_input = None
        self._loop.call_soon(self._deliver)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if not (self.is_writing or self._is_closing or self.failure):
            raise BrokenPipeError("this program has ended the stream")
        # As with asyncio, a protocol hears of a failure from `connection_lost`.
        if self.is_writing and not self.failure:
            for frame in encode_data(data):
                self.has_written = True
                self._send(frame)
        elif self._is_paused and not self._first_protocol.has_tls:
            self._fail_other_protocol()

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self._end_writing(END)

    def break_writing(self, reason: str) -> None:
        """Lets the other end read all that was written, and then an error."""
        if self.is_writing:
            self._warn_of_loss(reason)
            self.failure = self.failure or ConnectionAbortedError(reason)
            self._end_writing(ABORT)

    def prepare_for_close(self, reason: str) -> None:
        """Ends this direction because the connection closes. Only an unfinished message breaks."""
        if self.is_writing and self._first_protocol.has_tls and self._first_protocol.is_closed_here:
            # TLS holds bytes back while the socket is full, and would then wait for the other end's last word.
            self.resume_writing()
            self.close()
        else:
            self.break_writing(reason)

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        if self._is_closing:
            return
        self._is_closing = True
        self._end_writing(END)
        self._input.clear()
        if self._is_socket_lost:
            self._finish(self.failure)
        elif not self._socket.is_closing():
            # The node closes its side of the socket once it has all bytes.
            self._socket.resume_reading()
            try:
                self._socket.write_eof()
            except OSError as error:
                self._force_close(error)

    def abort(self) -> None:
        self._force_close(None)

    def _force_close(self, error: Exception | None) -> None:
        self._first_protocol.is_closed_here = True
        self.failure = self.failure or error or ConnectionAbortedError("this program has reset the stream")
        self._finish(error)

    def get_write_buffer_size(self) -> int:
        return self._socket.get_write_buffer_size()

    def get_write_buffer_limits(self) -> tuple[int, int]:
        return self._socket.get_write_buffer_limits()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        if not self._socket.is_closing():
            self._socket.set_write_buffer_limits(high, low)

    def is_reading(self) -> bool:
        return not (self._is_paused or self._is_closing)

    def pause_reading(self) -> None:
        self._is_paused = True

    def resume_reading(self) -> None:
        self._is_paused = False
        self._loop.call_soon(self._deliver)

    # The socket calls these.

    def data_received(self, data: bytes) -> None:
        was_waiting = bool(self._input)
        for item in self._decoder.decode(data):
            if item == REFUSE:
                self.failure = self.failure or BrokenPipeError("the other end takes no more bytes")
            elif not self._is_closing:
                self._input.append(item)
        self._deliver()
        if was_waiting and self._input and not self._socket.is_closing():
            self._socket.pause_reading()

    def eof_received(self) -> None:
        if not self._is_closing or self.get_write_buffer_size():
            self._note_node_gone(None)
            self._socket.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_socket_lost = True
        if exc or not self._is_closing:
            self._note_node_gone(exc)
        if self._is_closing:
            self._finish(self.failure)
            return
        if isinstance(self._protocol, ReaderProtocol):
            # The writer must not wait until the reader has caught up.
            self._protocol.resume_writing()
        self._input.append(ABORT)
        self._deliver()
        if self._protocol_paused:
            self._fail_other_protocol()

    def pause_writing(self) -> None:
        self._protocol_paused = True
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        if self._protocol_paused:
            self._protocol_paused = False
            self._protocol.resume_writing()

    def _fail_other_protocol(self) -> None:
        """Tells a protocol that its writes fail. One that has paused its reading would never reach the break."""
        if self.failure and not (self._is_closing or isinstance(self._protocol, ReaderProtocol)):
            self._force_close(self.failure)

    def _send(self, frame: bytes) -> None:
        # uvloop raises `RuntimeError` for a closed socket.
        if self._socket.is_closing():
            self._note_node_gone(None)
        else:
            self._socket.write(frame)

    def _end_writing(self, header: int) -> None:
        if self.is_writing:
            self.is_writing = False
            self._send(encode_header(header))
            self._close_if_done()

    def _close_if_done(self) -> None:
        if self._last_input and (self.failure or not self.is_writing):
            self.close()

    def _deliver(self, is_end_due: bool = False) -> None:
        try:
            while self._input and not self._last_input and self.is_reading():
                item = self._input.popleft()
                if isinstance(item, bytes):
                    self._deliver_data(item)
                    is_end_due = False
                elif is_end_due or isinstance(self._protocol, ReaderProtocol):
                    self._deliver_end(item)
                else:
                    # A socket ends in a later turn of the loop than its last bytes. TLS would drop them otherwise.
                    self._input.appendleft(item)
                    self._loop.call_soon(self._deliver, True)
                    break
        except Exception as error:
            message = "a protocol has failed, so its stream is reset"
            self._loop.call_exception_handler({"message": message, "exception": error, "protocol": self._protocol})
            self._force_close(error)
        self._close_if_done()
        if not (self._input or self._socket.is_closing()):
            self._socket.resume_reading()

    def _deliver_data(self, data: bytes) -> None:
        if not isinstance(self._protocol, asyncio.BufferedProtocol):
            self._protocol.data_received(data)
            return
        with memoryview(self._protocol.get_buffer(len(data))) as buffer:
            size = min(len(buffer), len(data))
            if not size:
                raise RuntimeError("get_buffer() returned an empty buffer")
            buffer[:size] = data[:size]
        if size < len(data):
            self._input.appendleft(data[size:])
        self._protocol.buffer_updated(size)

    def _deliver_end(self, header: int) -> None:
        self._last_input = header
        if header == END:
            if not self._protocol.eof_received():
                self.close()
            return
        cause = self.failure if self._is_socket_lost else None
        cause = cause or ConnectionResetError("the other end has not finished it, or the connection is lost")
        if isinstance(self._protocol, ReaderProtocol):
            # What this end has written may have arrived in full.
            self._protocol.reader._feed_break(cause)
        else:
            self._force_close(cause)

    def _note_node_gone(self, cause: Exception | None) -> None:
        self.failure = self.failure or ConnectionResetError("your node has stopped, or has cut this stream off")
        self.failure.__cause__ = self.failure.__cause__ or cause

    def _finish(self, error: Exception | None) -> None:
        if not self._is_lost.is_set():
            self._is_closing = True
            self.is_writing = False
            self._loop.call_soon(self._protocol.connection_lost, error)
            self._is_lost.set()
            if not self._is_socket_lost:
                self._socket.abort()

    def _abandon(self, _: object) -> None:
        if not self._is_lost.is_set():
            reason = "its writer was dropped, or the program has ended"
            if self.is_writing or self.get_write_buffer_size():
                self._warn_of_loss(reason)
            self._force_close(ConnectionAbortedError(reason))

    def _warn_of_loss(self, reason: str) -> None:
        if self.has_written and not self.failure:
            logger.warning("a message is unfinished, so the other end gets an error in place of its end: %s", reason)
