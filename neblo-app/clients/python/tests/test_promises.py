"""The promises of the docstrings that need a mock, because a real node would take long or cannot be made to do this."""

import asyncio
from collections.abc import Awaitable
from datetime import datetime, timezone
from pathlib import Path

import pytest
from mock_node import MockNode

import neblo
from neblo._frames import ABORT, END, encode_header

# More than a socket holds.
MUCH = 4_000_000
POST = {"event": "posted", "id": "post", "payload": "aGk=", "appeared_at": 1, "expires_at": 2, "cursor": "a"}
RECEIPT = {"id": "post", "withdrawal_token": "secret", "appears_at": 1, "expires_at": 2, "has_second_copy": True}


async def expect_timeout(call: Awaitable[object]) -> None:
    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(call, 0.02)


@pytest.mark.parametrize(
    ("reason", "kind", "is_retryable"),
    [
        ("not_running", neblo.NotRunning, True),
        ("forbidden", neblo.Forbidden, False),
        ("limit", neblo.LimitReached, True),
        ("not_found", neblo.NotFound, True),
        ("of_a_later_release", neblo.Error, False),
    ],
)
async def test_an_error_says_what_the_node_says(mock: MockNode, reason: str, kind: type, is_retryable: bool) -> None:
    dialling, call = await mock.begin("dial", (await mock.find()).dial("address"))
    call.answer({"error": {"message": "why", "reason": reason, "retryable": is_retryable}}, 404)
    with pytest.raises(OSError, match="why") as failure:
        await dialling
    assert (type(failure.value), failure.value.reason, failure.value.is_retryable) == (kind, reason, is_retryable)


async def test_a_node_without_an_option_is_too_old(mock: MockNode) -> None:
    dialling, call = await mock.begin("dial", (await mock.find()).dial("address", pause="all-traffic"))
    call.answer({"error": {"message": "unknown field `pause`"}}, 400)
    with pytest.raises(neblo.NodeTooOld) as failure:
        await dialling
    assert not failure.value.is_retryable


async def test_a_node_that_stops_during_a_call_is_not_running(mock: MockNode) -> None:
    listing, call = await mock.begin("topics/list", (await mock.find()).topic("name").list_posts())
    call.answer(POST)
    with pytest.raises(neblo.NotRunning) as failure:
        await listing
    assert failure.value.is_retryable


async def test_a_suspended_node_is_not_running(mock: MockNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("neblo._node.GREETING_TIMEOUT", 0.02)
    with pytest.raises(neblo.NotRunning, match="suspended"):
        await neblo.find_node(mock.data_dir)


async def test_arguments_come_before_the_token_and_that_before_the_folder(
    mock: MockNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with await asyncio.start_server(mock.receive, "127.0.0.1", 0) as port:
        token = f"neblo-token:{port.sockets[0].getsockname()[1]}:secret"
        (tmp_path / "neblo").mkdir()
        (tmp_path / "neblo/identity").touch()
        monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
        monkeypatch.setenv("NEBLO_DATA_DIR", str(mock.data_dir))
        monkeypatch.delenv("NEBLO_TOKEN", raising=False)

        async def find_authorization(*arguments: Path) -> str | None:
            finding, call = await mock.begin("framework", neblo.find_node(*arguments))
            call.answer({})
            await finding
            return call.headers.get("authorization")

        assert await find_authorization() is None
        monkeypatch.setenv("NEBLO_TOKEN", token)
        assert await find_authorization() == f"Bearer {token}"
        assert await find_authorization(mock.data_dir) is None


@pytest.mark.parametrize("allow_weak", [False, True])
async def test_each_call_passes_its_options_and_leaves_the_defaults_to_the_node(
    mock: MockNode, allow_weak: bool
) -> None:
    node = await mock.find(**{"allow_weak": True} if allow_weak else {})
    topic = node.topic("name")
    for path, work, fields in (
        ("dial", node.dial("address"), {"resume_timeout_ms": None, "pause": None}),
        ("dial", node.dial("address", resume_timeout=1.5), {"resume_timeout_ms": 1500}),
        ("listen", node.listen("name"), {"resume_timeout_ms": None, "pause": None, "unlisted": False}),
        ("listen", node.listen("name", resume_timeout=2), {"resume_timeout_ms": 2000}),
        ("topics/post", topic.post("hi"), {"payload": "aGk=", "later": False}),
        ("topics/withdraw", topic.withdraw("secret"), {"withdrawal_token": "secret", "later": None}),
        ("states", anext(node.states()), {}),
    ):
        calling, call = await mock.begin(path, work)
        assert {name: call.fields.get(name) for name in fields} == fields
        assert call.fields["allow_weak"] is allow_weak
        calling.cancel()


async def test_a_topic_sends_nothing_and_its_posts_name_one_program(mock: MockNode) -> None:
    for _ in range(2):
        posting, call = await mock.begin("topics/post", (await mock.find()).topic("name").post("again"))
        call.answer(RECEIPT)
        assert (await posting).appears_at == datetime(1970, 1, 1, 0, 0, 1, tzinfo=timezone.utc)
    assert ["topic" in call.fields for call in mock.calls] == [False, True, False, True]
    assert len({call.headers["neblo-program"] for call in mock.calls}) == 1


@pytest.mark.parametrize("was_answered", [True, False])
async def test_a_receipt_that_crosses_a_timeout_goes_to_the_next_call(mock: MockNode, was_answered: bool) -> None:
    topic = (await mock.find()).topic("name")
    posting, call = await mock.begin("topics/post", topic.post("once"))
    posting.cancel()
    await asyncio.wait([posting])
    if was_answered:
        call.answer(RECEIPT)
        assert (await topic.post("once")).id == RECEIPT["id"]
    else:
        call.close()
    posting, call = await mock.begin("topics/post", topic.post("once"))
    call.answer(RECEIPT | {"id": "second"})
    assert (await posting).id == "second"


async def test_a_reader_resumes_behind_its_last_event_and_catches_up_again(mock: MockNode) -> None:
    events = (await mock.find()).topic("name").read("given")
    reading, call = await mock.begin("topics/read", anext(events))
    assert call.fields["cursor"] == "given"
    call.send({"event": "of_a_later_release"}, POST)
    call.answer({"event": "caught_up", "cursor": "b"})
    assert ((await reading).payload, await anext(events)) == (b"hi", neblo.CaughtUp("b"))
    reading, call = await mock.begin("topics/read", anext(events))
    assert call.fields["cursor"] == "b"
    call.send({"event": "caught_up", "cursor": "c"})
    assert await reading == neblo.CaughtUp("c")


async def test_a_state_reads_as_its_message_and_may_be_of_a_new_kind(mock: MockNode) -> None:
    states = (await mock.find()).states()
    reading, call = await mock.begin("states", anext(states))
    kinds = ["joining", "catching_up", "circle_full", "code_refused", "removed", "of_a_later_release"]
    call.send(*({"event": kind, "message": "what helps", "people": 2, "computers": 3} for kind in kinds))
    seen = [await reading] + [await anext(states) for _ in kinds[1:]]
    assert seen == [neblo.State(kind, "what helps", people=2, computers=3) for kind in kinds]
    call.close()
    assert str(seen[0]) == "what helps" and "has stopped" in str(await anext(states))


async def test_a_listener_is_removed_once(mock: MockNode) -> None:
    events = (await mock.find()).watch_listeners("name")
    reading, call = await mock.begin("listeners/watch", anext(events))
    changes = [("added", "gone"), ("added", "stays"), ("removed", "gone")]
    call.send(*({"event": kind, "address": address} for kind, address in changes))
    call.writer.close()
    seen = [await reading] + [await anext(events) for _ in range(3)]
    assert seen == [neblo.ListenerEvent(*change) for change in (*changes, ("removed", "stays"))]
    reading, call = await mock.begin("listeners/watch", anext(events))
    call.send({"event": "added", "address": "stays"})
    assert await reading == neblo.ListenerEvent("added", "stays")


async def test_a_listener_is_not_ready_after_a_restart_until_the_node_says_so(mock: MockNode) -> None:
    listener, call = await mock.listen()
    await listener.ready()
    call.close()
    call = await mock.take("listen")
    call.send({"event": "listening", "id": "second", "address": listener.address})
    await expect_timeout(listener.ready())
    call.send({"event": "ready"})
    await listener.ready()
    await expect_timeout(listener.accept())
    assert (await mock.take("accept")).fields == {"id": "second"}
    call.close()
    (await mock.take("listen")).send({"event": "listening", "id": "third", "address": "of another identity"})
    with pytest.raises(neblo.Error, match="lost its address"):
        await listener.ready()


@pytest.mark.parametrize("ending", ["close", "async with", "drop"])
async def test_a_listener_that_ends_tells_the_node(mock: MockNode, ending: str) -> None:
    listener, call = await mock.listen()
    await listener.ready()
    if ending == "close":
        listener.close()
    elif ending == "drop":
        del listener
    else:
        async with listener:
            assert not call.reader.at_eof()
    assert await call.reader.read() == b""


async def test_a_cancelled_accept_of_a_listener_keeps_its_stream_until_the_listener_closes(mock: MockNode) -> None:
    listener, _ = await mock.listen()
    await expect_timeout(listener.accept_stream())
    kept = await mock.take("streams/accept")
    kept.upgrade()
    kept.writer.write(encode_header(4) + b"kept")
    reader, _writer = await listener.accept_stream()
    assert await reader.readexactly(4) == b"kept"
    await expect_timeout(listener.accept_stream())
    await expect_timeout(listener.accept())
    stream, connection = await mock.take("streams/accept"), await mock.take("accept")
    stream.upgrade()
    connection.send({"event": "connected", "id": "connection"})
    await asyncio.wait([listener._next_stream._task, listener._next_connection._task])
    listener.close()
    assert await stream.read_stream() == (b"", [])
    assert await connection.reader.read() == b""


async def test_cancelling_serve_resets_the_streams_of_its_handlers(mock: MockNode) -> None:
    async def stall(reader: neblo.Reader, writer: neblo.Writer) -> None:
        writer.write(b"half")
        await reader.read()

    serving, call = await mock.begin("streams/accept", (await mock.listen())[0].serve(stall))
    call.upgrade()
    assert await call.reader.readexactly(8) == encode_header(4) + b"half"
    serving.cancel()
    assert await call.read_stream() == (b"", [])


async def test_each_stream_gets_a_new_protocol_and_a_failed_one_only_resets_its_own(
    mock: MockNode, caplog: pytest.LogCaptureFixture
) -> None:
    class Greeter(asyncio.Protocol):
        def connection_made(self, transport: asyncio.Transport) -> None:
            transport.write(greetings.pop().encode())
            transport.close()

    greetings = ["last", None, "first"]
    serving = asyncio.create_task((await mock.listen())[0].serve_protocol(Greeter))
    for expected in ((b"first", [END]), (b"", []), (b"last", [END])):
        call = await mock.take("streams/accept")
        call.upgrade()
        assert await call.read_stream() == expected
    assert [record.exc_info[0] for record in caplog.records] == [AttributeError]
    serving.cancel()


async def test_a_connection_is_closed_while_it_closes_and_the_node_decides_how_that_ends(mock: MockNode) -> None:
    connection, lease = await mock.dial()
    assert not connection.is_closed()
    await expect_timeout(connection.close())
    assert connection.is_closed()
    call = await mock.take("close")
    lease.send({"event": "broken"})
    call.answer({"error": {"message": "stalled", "reason": "aborted"}}, 502)
    with pytest.raises(neblo.Error, match="stalled"):
        await connection.close()


async def test_a_connection_ends_with_its_node(mock: MockNode) -> None:
    connection, lease = await mock.dial()
    lease.close()
    with pytest.raises(neblo.NotRunning):
        await connection.wait_until_closed()
    assert connection.is_closed()


@pytest.mark.parametrize(
    ("then", "last_frame"), [("nothing", ABORT), ("waiting drain", ABORT), ("drain", END), ("write_eof", END)]
)
async def test_a_message_is_unfinished_until_its_drain_returns(mock: MockNode, then: str, last_frame: int) -> None:
    _, writer, call = await mock.open_stream()
    writer.write(bytes(MUCH))
    await expect_timeout(writer.drain())
    reading = asyncio.create_task(call.read_stream())
    if then == "drain":
        await writer.drain()
    elif then == "write_eof":
        writer.write_eof()
    elif then == "waiting drain":
        draining = asyncio.create_task(writer.drain())
        await asyncio.sleep(0)
    writer.close()
    assert await reading == (bytes(MUCH), [last_frame])
    if then == "waiting drain":
        with pytest.raises(BrokenPipeError):
            await draining


@pytest.mark.parametrize("has_all", [True, False])
async def test_wait_closed_tells_whether_the_node_has_all_bytes(mock: MockNode, has_all: bool) -> None:
    _, writer, call = await mock.open_stream()
    writer.write(bytes(MUCH))
    writer.close()
    await expect_timeout(writer.wait_closed())
    if has_all:
        assert await call.read_stream() == (bytes(MUCH), [END])
        call.close()
        await writer.wait_closed()
    else:
        call.close()
        with pytest.raises(BrokenPipeError, match="your node"):
            await writer.wait_closed()
