"""A stream does all that one of asyncio does, on asyncio's loop and on uvloop."""

import asyncio
import os
import secrets
import ssl
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from unittest.mock import patch

import pytest
import trustme
import uvloop
from mock_node import MockNode
from processes import Member, dial_new

import neblo
from neblo._frames import END, REFUSE, Decoder, encode_data, encode_header

Stream = tuple[neblo.Reader, neblo.Writer]


@asynccontextmanager
async def open_ends(circle: list[Member]) -> AsyncIterator[tuple[neblo.Connection, Stream, Stream]]:
    async with await (await circle[1].find()).listen(secrets.token_hex(8)) as listener:
        await listener.ready()
        connection = await dial_new(await circle[2].find(), listener.address)
        yield connection, await connection.open_stream(), await listener.accept_stream()


def run_on_both_loops(test: Callable[[Stream, Stream], Awaitable[None]]) -> Callable[..., None]:
    async def run_with_stream(circle: list[Member]) -> None:
        async with open_ends(circle) as (_connection, near, far):
            await test(near, far)

    @pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
    def run_test(circle: list[Member], run: Callable[..., None], caplog: pytest.LogCaptureFixture) -> None:
        run(run_with_stream(circle))
        assert not [record for record in caplog.records if record.name == "asyncio"]

    return run_test


async def start_tls(near: Stream, far: Stream, host: str = "site") -> list[object]:
    authority = trustme.CA()
    client, server = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.configure_trust(client)
    authority.issue_cert("site").configure_cert(server)
    starting = asyncio.create_task(near[1].start_tls(client, server_hostname=host))
    # The server begins late, when the first bytes are in its reader.
    while not far[0]._buffer:
        await asyncio.sleep(0.01)
    return await asyncio.gather(starting, far[1].start_tls(server), return_exceptions=True)


@run_on_both_loops
async def test_tls_carries_bytes_and_their_end(near: Stream, far: Stream) -> None:
    assert await start_tls(near, far) == [None, None]
    assert near[1].get_extra_info("peercert")
    reading = asyncio.create_task(far[0].read())
    async with near[1] as writer:
        writer.write(content := os.urandom(3_000_000))
        await writer.drain()
    assert await reading == content


@run_on_both_loops
async def test_a_break_below_tls_is_no_end(near: Stream, far: Stream) -> None:
    assert await start_tls(near, far) == [None, None]
    near[1].reset()
    for reader, _ in (near, far):
        with pytest.raises(ConnectionResetError):
            await reader.read()


@run_on_both_loops
async def test_a_failed_handshake_names_its_cause(near: Stream, far: Stream) -> None:
    own, other = await start_tls(near, far, "other")
    assert isinstance(own, ssl.SSLCertVerificationError) and isinstance(other, OSError)
    with pytest.raises(ConnectionResetError):
        await near[0].read()


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_closing_the_connection_delivers_all_of_a_closed_tls_writer(
    circle: list[Member], run: Callable[..., None], caplog: pytest.LogCaptureFixture
) -> None:
    async def send() -> None:
        async with open_ends(circle) as (connection, near, far):
            assert await start_tls(near, far) == [None, None]
            reading = asyncio.create_task(far[0].read())
            # The first write fills the socket, so TLS holds the second one back.
            near[1].write(bytes(1_000_000))
            near[1].write(b"last")
            near[1].close()
            await connection.close()
            assert await reading == bytes(1_000_000) + b"last"
            await near[1].wait_closed()
            assert not caplog.records

    run(send())


def send_at_once(near: Stream, far: Stream, data: bytes) -> None:
    """Passes the frames from one end to the other without a turn of the loop."""
    with patch.object(near[1]._frames, "_send", far[1]._frames.data_received):
        near[1].write(data)


@run_on_both_loops
async def test_a_protocol_that_pauses_tls_just_before_the_end_gets_all(near: Stream, far: Stream) -> None:
    assert await start_tls(near, far) == [None, None]
    # A protocol of asyncio pauses TLS itself. Both large parts make it do so.
    far[0]._transport = far[1].transport
    send_at_once(near, far, bytes(150_000))
    await far[0].readexactly(150_000)
    send_at_once(near, far, bytes(150_000))
    send_at_once(near, far, b"last")
    far[1]._frames.data_received(encode_header(END))
    await asyncio.sleep(0)
    assert len(await far[0].read()) == 150_004
    near[1].reset()


@run_on_both_loops
async def test_a_late_tls_reader_gets_all_bytes_before_a_break(near: Stream, far: Stream) -> None:
    assert await start_tls(near, far) == [None, None]
    send_at_once(near, far, bytes(150_000))
    send_at_once(near, far, b"last")
    far[1]._frames._socket.abort()
    while not far[1]._frames.failure:
        await asyncio.sleep(0.01)
    assert (await far[0].readexactly(150_004)).endswith(b"last")
    with pytest.raises(ConnectionResetError):
        await far[0].read()
    near[1].reset()


@run_on_both_loops
async def test_tls_ends_in_order_although_its_last_word_is_refused(near: Stream, far: Stream) -> None:
    assert await start_tls(near, far) == [None, None]
    for size in (10, 150_000):
        send_at_once(near, far, bytes(size))
    far[1]._frames.data_received(encode_header(REFUSE))
    with patch.object(near[1]._frames, "_send", far[1]._frames.data_received):
        near[1].close()
    assert len(await far[0].read()) == 150_010
    near[1].reset()


@run_on_both_loops
async def test_a_tls_stream_closes_while_its_reader_is_behind(near: Stream, far: Stream) -> None:
    assert await start_tls(near, far) == [None, None]
    far[1].write(bytes(2_000_000))
    while near[1]._frames.is_reading():
        await asyncio.sleep(0.01)
    near[1].close()
    await asyncio.wait([near[1]._frames.task])
    assert not isinstance(near[1]._frames.failure, asyncio.TimeoutError)
    far[1].reset()


async def test_a_cancelled_handshake_ends_the_stream(ends: list[neblo.Connection]) -> None:
    reader, writer = await ends[0].open_stream()
    starting = asyncio.create_task(writer.start_tls(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), server_hostname="site"))
    far_reader, _far_writer = await ends[1].accept_stream()
    await far_reader.readexactly(1)
    starting.cancel()
    with pytest.raises(ConnectionResetError):
        await reader.read()
    assert writer.is_closing()


async def test_the_loop_sends_a_file_and_leaves_the_reader_alone(ends: list[neblo.Connection]) -> None:
    reader, writer = await ends[0].open_stream()
    far_reader, far_writer = await ends[1].accept_stream()
    far_writer.write(b"_unread")
    far_writer.write_eof()
    await reader.readexactly(1)
    reading = asyncio.create_task(far_reader.read())
    with tempfile.TemporaryFile() as file:
        file.write(content := os.urandom(1_000_000))
        file.seek(0)
        assert await asyncio.get_running_loop().sendfile(writer.transport, file) == len(content)
    writer.write_eof()
    assert (await reading, await reader.read()) == (content, b"unread")


class Recorder(asyncio.Protocol):
    def __init__(self) -> None:
        self.calls = asyncio.Queue()
        self.data_received = self.connection_lost = self.calls.put_nowait
        self.pause_writing = lambda: self.calls.put_nowait("pause")
        self.resume_writing = lambda: self.calls.put_nowait("resume")


@run_on_both_loops
async def test_another_protocol_gets_unread_bytes_back_pressure_and_the_break(near: Stream, far: Stream) -> None:
    near[1].writelines([b"read", b"unread"])
    await far[0].readexactly(4)
    transport, protocol = far[1].transport, Recorder()
    transport.pause_reading()
    transport.set_protocol(protocol)
    transport.set_write_buffer_limits(2000, 1000)
    assert (transport.get_protocol(), transport.get_write_buffer_limits()) == (protocol, (1000, 2000))
    assert not transport.is_reading()
    transport.write(bytes(2_000_000))
    await near[0].readexactly(2_000_000)
    transport.resume_reading()
    assert [await protocol.calls.get() for _ in range(3)] == ["pause", "resume", b"unread"]
    near[1].reset()
    assert isinstance(await protocol.calls.get(), ConnectionResetError)
    assert transport.is_closing()


@run_on_both_loops
async def test_a_lost_socket_fails_a_writer_whose_reader_is_behind(near: Stream, far: Stream) -> None:
    far[1].write(bytes(2_000_000))
    while near[1].transport.is_reading():
        await asyncio.sleep(0.01)
    near[1].transport._socket.abort()
    with pytest.raises(BrokenPipeError, match="your node"):
        near[1].write(b"late")
        await near[1].drain()
    assert await near[0].readexactly(100_000)
    with pytest.raises(ConnectionResetError, match="your node"):
        await near[0].read()
    near[1].close()


@pytest.mark.parametrize("is_blocked", [True, False])
async def test_a_protocol_that_does_not_read_hears_that_its_writes_fail(mock: MockNode, is_blocked: bool) -> None:
    _, writer, socket = await mock.open_stream()
    transport, protocol = writer.transport, Recorder()
    transport.pause_reading()
    transport.set_protocol(protocol)
    if is_blocked:
        transport.write(bytes(4_000_000))
        assert await protocol.calls.get() == "pause"
        socket.close()
    else:
        socket.writer.write(encode_header(REFUSE))
        while not transport.is_closing():
            transport.write(b"more")
            await asyncio.sleep(0.01)
    assert isinstance(await protocol.calls.get(), ConnectionError)


@run_on_both_loops
async def test_a_timeout_loses_no_bytes(near: Stream, far: Stream) -> None:
    near[1].write(b"_first")
    reader = far[0]
    await reader.readexactly(1)
    for call in (reader.read(), reader.readline(), reader.readexactly(9), near[1].wait_closed()):
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(call, 0.02)
    near[1].write(b" second")
    near[1].write_eof()
    assert await reader.read() == b"first second"


def test_frames_may_be_cut_anywhere() -> None:
    wire = b"".join([*encode_data(b"one"), encode_header(0), *encode_data(b"two"), encode_header(END)])
    for size in range(1, len(wire)):
        decoder = Decoder()
        *data, last = (item for at in range(0, len(wire), size) for item in decoder.decode(wire[at : at + size]))
        assert (b"".join(data), last) == (b"onetwo", END)
