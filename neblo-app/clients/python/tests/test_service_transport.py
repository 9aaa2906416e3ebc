"""`ServiceTransport` dials when it needs to. `contract/test_restarts.py` restarts real nodes under it."""

import asyncio
from collections.abc import AsyncIterator

import httpx
import pytest
from mock_node import MockCall, MockNode
from processes import Member
from test_failures import wait_for_record

import neblo._dialer
import neblo.httpx
from neblo._frames import ABORT, encode_data, encode_header

URL = "http://service.localhost/"
ENDED = {"error": {"reason": "ended", "message": "the connection has ended"}}
OFF = {"error": {"reason": "not_found", "message": "the service is off", "retryable": True}}


@pytest.fixture
async def client(mock: MockNode) -> AsyncIterator[httpx.AsyncClient]:
    transport = neblo.httpx.ServiceTransport(await mock.find(), "address", pause="all-traffic", resume_timeout=2)
    async with httpx.AsyncClient(transport=transport, timeout=120) as client:
        yield client


async def accept_dial(mock: MockNode, connection_id: str) -> MockCall:
    lease = await mock.take("dial")
    lease.send({"event": "connected", "id": connection_id})
    return lease


async def receive_request(mock: MockNode, connection_id: str) -> MockCall:
    stream = await mock.take("streams/open")
    assert stream.fields == {"id": connection_id}
    stream.upgrade()
    await stream.reader.readuntil(b"\r\n\r\n")
    return stream


async def answer_request(mock: MockNode, connection_id: str) -> MockCall:
    stream = await receive_request(mock, connection_id)
    stream.writer.writelines(encode_data(b"HTTP/1.1 204 No Content\r\n\r\n"))
    return stream


async def connect(mock: MockNode, client: httpx.AsyncClient) -> MockCall:
    """Makes a request on the connection `first`, and returns the call that holds that connection."""
    lease, *_ = await asyncio.gather(accept_dial(mock, "first"), answer_request(mock, "first"), client.get(URL))
    return lease


def count_dials(mock: MockNode) -> int:
    return sum("address" in call.fields for call in mock.calls)


async def test_requests_share_one_dial_and_leave_no_idle_stream(mock: MockNode, client: httpx.AsyncClient) -> None:
    getting = asyncio.gather(*(client.get(URL) for _ in range(5)))
    lease = await accept_dial(mock, "first")
    assert (lease.fields["pause"], lease.fields["resume_timeout_ms"]) == ("all-traffic", 2000)
    streams = [await answer_request(mock, "first") for _ in range(5)]
    await getting
    await asyncio.gather(*(stream.read_stream() for stream in streams))
    getting, check = await mock.begin("resuming", client.get(URL))
    check.answer(False)
    await asyncio.gather(answer_request(mock, "first"), getting)
    assert count_dials(mock) == 1
    await client.aclose()
    assert await lease.reader.read() == b""


async def test_requests_share_a_failed_dial_and_its_cause(mock: MockNode, client: httpx.AsyncClient) -> None:
    getting = asyncio.gather(*(client.get(URL) for _ in range(5)), return_exceptions=True)
    (await mock.take("dial")).answer(OFF, 404)
    assert {(type(error), type(error.__cause__)) for error in await getting} == {(httpx.ConnectError, neblo.NotFound)}
    await connect(mock, client)
    assert count_dials(mock) == 2


async def test_a_dial_outlives_a_timeout(
    mock: MockNode, client: httpx.AsyncClient, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(httpx.ConnectTimeout):
        await client.get(URL, timeout=0.01)
    (await mock.take("dial")).answer(OFF, 404)
    await wait_for_record(caplog, "the service is off")
    with pytest.raises(httpx.ConnectTimeout):
        await client.get(URL, timeout=0.01)
    getting = asyncio.create_task(client.get(URL))
    await asyncio.gather(accept_dial(mock, "first"), answer_request(mock, "first"), getting)
    assert count_dials(mock) == 2


@pytest.mark.parametrize("loss", ["no path", "unknown to the node", "ended after the check"])
async def test_a_lost_connection_fails_no_request(mock: MockNode, client: httpx.AsyncClient, loss: str) -> None:
    lease = await connect(mock, client)
    getting, check = await mock.begin("resuming", client.get(URL))
    if loss == "unknown to the node":
        check.answer(ENDED, 410)
    else:
        check.answer(loss == "no path")
    if loss == "ended after the check":
        (await mock.take("streams/open")).answer(ENDED, 410)
    await asyncio.gather(accept_dial(mock, "second"), answer_request(mock, "second"), getting)
    assert await lease.reader.read() == b""


async def test_a_request_that_may_have_arrived_is_not_repeated(mock: MockNode, client: httpx.AsyncClient) -> None:
    getting = asyncio.create_task(client.get(URL))
    lease = await accept_dial(mock, "first")
    stream = await receive_request(mock, "first")
    calls = len(mock.calls)
    lease.send({"event": "broken"})
    stream.writer.write(encode_header(ABORT))
    with pytest.raises(httpx.ReadError):
        await getting
    assert len(mock.calls) == calls


async def test_closing_ends_a_dial(mock: MockNode, client: httpx.AsyncClient) -> None:
    getting, lease = await mock.begin("dial", client.get(URL))
    await client.aclose()
    with pytest.raises(httpx.ConnectError, match="closed"):
        await getting
    assert await lease.reader.read() == b""


async def test_an_idle_connection_closes_after_its_last_answer(
    circle: list[Member], service: tuple[neblo.Listener, neblo.Connection], monkeypatch: pytest.MonkeyPatch
) -> None:
    listener, _ = service
    await listener.accept()
    transport = neblo.httpx.ServiceTransport(await circle[2].find(), listener.address)
    async with httpx.AsyncClient(transport=transport, timeout=120) as client:
        getting = asyncio.create_task(client.get(URL))
        connection = await listener.accept()
        reader, writer = await connection.accept_stream()
        await reader.readuntil(b"\r\n\r\n")
        # The second request starts the short timer, while the first one still waits for its answer.
        held = transport._dialer._connection
        monkeypatch.setattr(neblo._dialer, "IDLE_TIMEOUT", 0.5)
        second = asyncio.create_task(client.get(URL))
        _, second_writer = await connection.accept_stream()
        await asyncio.wait([held._end])
        for each in (writer, second_writer):
            each.write(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nlate")
        assert [answer.text for answer in await asyncio.gather(getting, second)] == ["late", "late"]
        await connection.wait_until_closed()
