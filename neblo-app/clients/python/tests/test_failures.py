"""No failure goes unheard, and each keeps its cause."""

import asyncio
from logging import LogRecord
from pathlib import Path

import pytest

import neblo


async def wait_for_record(log: pytest.LogCaptureFixture, text: str) -> LogRecord:
    while not (found := [record for record in log.records if text in record.getMessage()]):
        await asyncio.sleep(0.01)
    return found[0]


async def test_a_node_that_is_off_has_a_cause(tmp_path: Path) -> None:
    with pytest.raises(neblo.NotRunning) as failure:
        await neblo.find_node(tmp_path)
    assert isinstance(failure.value.__cause__, FileNotFoundError)


async def test_both_ends_hear_of_an_unfinished_message_and_only_of_that(
    service: tuple[neblo.Listener, neblo.Connection], caplog: pytest.LogCaptureFixture
) -> None:
    async def echo(reader: neblo.Reader, writer: neblo.Writer) -> None:
        writer.write(line := await reader.readline())
        if line == b"fail\n":
            raise ConnectionResetError("of the handler's own database")

    async def send(text: bytes) -> tuple[neblo.Reader, neblo.Writer]:
        reader, writer = await service[1].open_stream()
        writer.write(text)
        return reader, writer

    serving = asyncio.create_task(service[0].serve(echo))
    reader, writer = await send(b"whole\n")
    assert await reader.read() == b"whole\n"
    writer.close()
    await asyncio.wait([writer.transport.task])
    assert not caplog.records

    reader, writer = await send(b"fail\n")
    with pytest.raises(ConnectionResetError):
        await reader.read()
    assert "database" in str((await wait_for_record(caplog, "handler has failed")).exc_info[1])
    writer.reset()

    await send(b"forgotten")
    await wait_for_record(caplog, "its writer was dropped")
    await wait_for_record(caplog, "handler has ended early")
    caplog.clear()
    reader, writer = await send(b"unfinished")
    await service[1].close()
    await wait_for_record(caplog, "before `write_eof`")
    await wait_for_record(caplog, "handler has ended early")
    serving.cancel()


async def test_a_loss_that_nobody_waits_for_is_logged(
    ends: list[neblo.Connection], caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(KeyError):
        async with ends[0]:
            _, writer = await ends[0].open_stream()
            writer.write(bytes(8 << 20))
            writer.close()
            (await ends[1].accept_stream())[1].close()
            raise KeyError
    await wait_for_record(caplog, "closed stream may be lost")
    await wait_for_record(caplog, "closing a connection has failed")
