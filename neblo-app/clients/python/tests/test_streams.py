"""The contract of connections, through two nodes."""

import asyncio
import os
import sys

import pytest
from processes import Member, dial_new

import neblo

Ends = list[neblo.Connection]


async def fill(writer: neblo.Writer) -> int:
    """Writes until that blocks, and cancels the last `drain`. Returns the number of bytes."""
    for blocks in range(1, 1000):
        writer.write(bytes(1 << 16))
        try:
            await asyncio.wait_for(writer.drain(), 1)
        except asyncio.TimeoutError:
            return blocks << 16
    raise AssertionError("nothing slows the writer")


async def test_each_direction_ends_by_itself(ends: Ends) -> None:
    reader, writer = await ends[0].open_stream()
    writer.write(content := os.urandom(3_000_000))
    writer.write_eof()
    far_reader, far_writer = await ends[1].accept_stream()
    far_writer.write(await far_reader.read())
    far_writer.close()
    assert await reader.read() == content
    assert reader.at_eof()
    await far_writer.wait_closed()
    await ends[0].close()
    await asyncio.gather(*(end.wait_until_closed() for end in ends))


async def test_closing_after_the_other_end_has_closed_is_no_failure(ends: Ends) -> None:
    reader, writer = await ends[0].open_stream()
    writer.write(b"question\n")
    far_reader, far_writer = await ends[1].accept_stream()
    async with far_writer:
        far_writer.write(await far_reader.readline())
    assert await reader.read() == b"question\n"
    writer.close()
    await writer.wait_closed()
    await ends[0].close()


async def test_a_slow_reader_slows_the_writer_and_a_cancelled_write_is_no_end(ends: Ends) -> None:
    _, writer = await ends[0].open_stream()
    written = await fill(writer)
    writer.close()
    reader, _writer = await ends[1].accept_stream()
    await reader.readexactly(written)
    with pytest.raises(ConnectionResetError):
        await reader.read()


@pytest.mark.parametrize("accident", ["exception", "forgotten", "closed connection"])
async def test_half_a_message_is_an_error(ends: Ends, accident: str) -> None:
    _, writer = await ends[0].open_stream()
    writer.write(b"half a")
    reader, _writer = await ends[1].accept_stream()
    if accident == "exception":
        with pytest.raises(KeyError):
            async with writer:
                raise KeyError
    elif accident == "forgotten":
        del writer
    else:
        await ends[0].close()
    assert await reader.readexactly(4) == b"half"
    with pytest.raises(ConnectionResetError):
        await reader.readline()
    assert not reader.at_eof()


async def test_a_killed_program_breaks_its_streams_and_frees_its_name(circle: list[Member]) -> None:
    program = """if True:
        import asyncio, neblo
        async def stall(reader, writer):
            writer.write(b"half")
            await reader.read()
        async def main():
            listener = await (await neblo.find_node()).listen("killed")
            await listener.ready()
            print(listener.address, flush=True)
            await listener.serve(stall)
        asyncio.run(main())"""
    caller = await circle[2].find()
    with circle[1].start_program(sys.executable, "-c", program) as service:
        address = service.stdout.readline().strip()
        reader, _writer = await (await dial_new(caller, address)).open_stream()
        assert await reader.readexactly(4) == b"half"
        with pytest.raises(neblo.Error, match="already"):
            await (await circle[1].find()).listen("killed")
        service.kill()
    with pytest.raises(ConnectionResetError):
        await reader.read()
    assert (await (await circle[1].find()).listen("killed")).address == address


async def test_writes_fail_after_the_other_end_has_gone_and_its_answer_stays(ends: Ends) -> None:
    reader, writer = await ends[0].open_stream()
    _, far_writer = await ends[1].accept_stream()
    async with far_writer:
        far_writer.write(b"no")
    with pytest.raises(BrokenPipeError):
        while True:
            await fill(writer)
    assert await reader.read() == b"no"
    with pytest.raises(neblo.Error, match="before all its bytes"):
        await ends[0].close()


async def test_messages_that_close_has_confirmed_reach_a_late_reader(ends: Ends) -> None:
    for number in range(200):
        _, writer = await ends[0].open_stream()
        writer.write(b"%d" % number)
        writer.close()
    await ends[0].close()
    for number in range(200):
        reader, writer = await ends[1].accept_stream()
        assert await reader.read() == b"%d" % number
    with pytest.raises(neblo.Error, match="has ended"):
        await ends[1].accept_stream()


async def test_a_cancelled_accept_loses_no_stream(ends: Ends) -> None:
    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(ends[1].accept_stream(), 0.1)
    _, writer = await ends[0].open_stream()
    async with writer:
        writer.write(b"kept")
    await ends[0].close()
    reader, _writer = await ends[1].accept_stream()
    assert await reader.read() == b"kept"


async def test_opening_waits_for_a_free_place_and_a_cancelled_close_goes_on(ends: Ends) -> None:
    streams = [await ends[0].open_stream() for _ in range(256)]
    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(ends[0].open_stream(), 0.2)
    streams[0][1].reset()
    await ends[0].open_stream()
    closing = asyncio.create_task(ends[0].close())
    await asyncio.sleep(0)
    closing.cancel()
    await ends[1].wait_until_closed()
