"""Finding the node, its restarts, topics, and the examples."""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import suppress
from itertools import count
from pathlib import Path

import pytest
from processes import EXAMPLES, Member, dial_new, start

import neblo


async def read_change(events: AsyncIterator[object]) -> object:
    return await anext(event async for event in events if not isinstance(event, neblo.CaughtUp))


async def wait_for_state(states: AsyncIterator[neblo.State], kind: str) -> neblo.State:
    return await anext(state async for state in states if state.kind == kind)


async def test_only_one_circle_is_found_unasked(
    circle: list[Member], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.environ", {"XDG_DATA_HOME": str(tmp_path)})
    with pytest.raises(neblo.NotRunning, match="neblo up"):
        await neblo.find_node()
    (tmp_path / "neblo-demo").symlink_to(circle[0].data_dir)
    assert (await wait_for_state((await neblo.find_node()).states(), "ready")).people == 5
    (tmp_path / "neblo").symlink_to(circle[1].data_dir)
    with pytest.raises(neblo.Error, match="several circles"):
        await neblo.find_node()


async def test_an_old_node_is_named(tmp_path: Path) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b'HTTP/1.1 404 Not Found\r\n\r\n{"error":{"code":"not_found","message":"no such call"}}')
        writer.close()

    async with await asyncio.start_unix_server(answer, tmp_path / "neblo.sock"):
        with pytest.raises(neblo.NodeTooOld, match="upgrade"):
            await neblo.find_node(tmp_path)


async def test_a_post_is_read_and_withdrawn(circle: list[Member]) -> None:
    author, reader = [(await member.find()).topic("notes") for member in circle[1:3]]
    receipt = await author.post(payload := bytes(range(256)) * 32)
    post = await read_change(reader.read())
    assert (post.id, post.payload) == (receipt.id, payload)
    await author.withdraw(receipt.withdrawal_token)
    withdrawn = await read_change(reader.read(post.cursor))
    assert isinstance(withdrawn, neblo.Withdrawn) and withdrawn.id == post.id
    with pytest.raises(neblo.Error, match="8 KiB"):
        await author.post(payload + b"!")
    with pytest.raises(neblo.Error, match="holds posts") as refusal:
        await author.post_later("nobody holds this")
    assert refusal.value.is_retryable


async def test_a_post_that_is_tried_again_does_not_double(circle: list[Member]) -> None:
    topic = (await circle[1].find()).topic("tried again")
    # The attempts end at later and later steps of the call, until one succeeds.
    for attempt in count():
        with suppress(asyncio.TimeoutError):
            receipt = await asyncio.wait_for(topic.post("once"), 0.001 * 1.5**attempt)
            break
    last = await topic.post("last")
    posts = []
    async for event in topic.read():
        if isinstance(event, neblo.Post):
            posts.append(event.id)
        if {receipt.id, last.id} <= set(posts):
            break
    assert attempt > 0 and sorted(posts) == sorted([receipt.id, last.id])


async def test_a_reader_catches_up_behind_the_posts_that_its_node_has(circle: list[Member]) -> None:
    topic = (await circle[1].find()).topic("caught up")
    receipt = await topic.post("early")
    assert (await read_change(topic.read())).id == receipt.id
    events = topic.read()
    post, caught_up = await anext(events), await anext(events)
    assert (post.id, post.expires_at) == (receipt.id, receipt.expires_at) and isinstance(caught_up, neblo.CaughtUp)
    await topic.post("late")
    assert (await read_change(topic.read(caught_up.cursor))).payload == b"late"


async def test_only_a_listed_listener_is_found_and_it_may_be_off(circle: list[Member]) -> None:
    hidden = await (await circle[1].find()).listen("sought", unlisted=True)
    await hidden.ready()
    node = await circle[2].find()
    await (await dial_new(node, hidden.address)).close()
    async with await (await circle[3].find()).listen("sought") as listed:
        added = neblo.ListenerEvent("added", listed.address)
        assert await anext(node.watch_listeners("sought")) == added
    assert await anext(node.watch_listeners("sought")) == added


async def test_the_link_of_an_exposed_port_is_dialled(circle: list[Member]) -> None:
    def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as server:
        link = circle[1].run("expose", str(server.sockets[0].getsockname()[1]))[-1]["link"]
        reader, _writer = await (await dial_new(await circle[2].find(), link)).open_stream()
        assert await reader.read() == b"hello"


async def test_the_nodes_own_topic_is_refused(circle: list[Member]) -> None:
    topic = (await circle[1].find()).topic("neblo revocations")
    for call in (topic.post("forged"), anext(topic.read())):
        with pytest.raises(neblo.Forbidden):
            await call


async def test_a_program_goes_on_after_its_node_has_stopped_or_died(own_circle: list[Member]) -> None:
    member, friend = own_circle[4], await own_circle[2].find()
    node = await neblo.find_node(token=member.grant("all", "--listen", "lasting", "--topic", "news"))
    listener, posts, states = await node.listen("lasting"), node.topic("news").read(), node.states()
    listeners = (await member.find()).watch_listeners("lasting")
    seen = set()
    for end_node in (lambda: member.run("stop"), member.kill, None):
        await wait_for_state(states, "ready")
        await listener.ready()
        assert (await anext(listeners)).kind == "added"
        connection = await dial_new(friend, listener.address, resume_timeout=3 if end_node == member.kill else None)
        _, _writer = await connection.open_stream()
        reader, _far_writer = await listener.accept_stream()
        receipt = await friend.topic("news").post("again")
        while (post := await read_change(posts)).id != receipt.id:
            assert post.id in seen and end_node is None, "only a crash repeats posts"
        seen.add(post.id)
        if end_node:
            end_node()
            with pytest.raises(ConnectionResetError):
                await reader.read()
            await wait_for_state(states, "not_running")
            with pytest.raises(neblo.NotRunning):
                await node.topic("news").post("nobody hears this")
            assert (await anext(listeners)).kind == "removed"
            if end_node == member.kill:
                with pytest.raises(neblo.Error, match="broke"):
                    await connection.wait_until_closed()
            member.start()
    # Opening a stream needs no answer of the other end.
    with member.suspend():
        await connection.open_stream()


async def test_a_listener_and_a_caller_wait_for_four_people(own_circle: list[Member]) -> None:
    node, caller = await own_circle[1].find(), await neblo.find_node(own_circle[2].data_dir, allow_weak=True)
    early = await caller.listen("early")
    await early.ready()
    paused = await dial_new(node, early.address, pause="all-traffic")
    for member in own_circle[3:]:
        member.run("stop")
    await wait_for_state(node.states(), "too_few_people")
    listener = await node.listen("patient", unlisted=True)
    failures = await asyncio.gather(caller.dial(listener.address), paused.open_stream(), return_exceptions=True)
    assert isinstance(failures[0], neblo.NotFound) and failures[1].reason == "too_few_people"
    assert await paused.is_resuming()
    own_circle[3].start()
    await listener.ready()
    await (await dial_new(caller, listener.address)).close()


async def test_the_examples_call_each_other(circle: list[Member]) -> None:
    with circle[1].start_program(sys.executable, EXAMPLES / "python/service.py") as service:
        address = service.stdout.readline().strip()
        assert await anext((await circle[2].find()).watch_listeners("shout")) == neblo.ListenerEvent("added", address)
        token = circle[2].grant("examples", "--dial", address)
        for variables in ({"NEBLO_DATA_DIR": str(circle[2].data_dir)}, {"NEBLO_TOKEN": token}):
            with start(sys.executable, EXAMPLES / "python/call.py", address, "hello", **variables) as call:
                assert (call.stdout.read(), call.wait()) == ("'HELLO'\n", 0)
    board = [sys.executable, EXAMPLES / "python/board.py"]
    with circle[3].start_program(*board, "Picnic"), circle[4].start_program(*board) as reader:
        assert reader.stdout.readline() == "'Picnic'\n"


def test_the_readme_shows_the_service() -> None:
    readme = (EXAMPLES / "../neblo-app/clients/python/README.md").read_text().split()
    service = (EXAMPLES / "python/service.py").read_text().split()
    assert " ".join(service) in " ".join(readme)


async def test_events_outlive_a_timeout_and_free_their_place_when_they_end(circle: list[Member]) -> None:
    node = await circle[1].find()
    states, listeners = node.states(), node.watch_listeners("late")
    for events in (states, listeners, states, listeners):
        with pytest.raises(asyncio.TimeoutError):
            while True:
                await asyncio.wait_for(anext(events), 0.02)
    async with await node.listen("late") as listener:
        assert await anext(listeners) == neblo.ListenerEvent("added", listener.address)
    await states.aclose()
    assert await anext(states, None) is None
    # A program may hold only 32 readers.
    for _ in range(50):
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(node.watch_listeners("never")), 0.01)


async def test_a_closed_listener_leaves_its_connections(service: tuple[neblo.Listener, neblo.Connection]) -> None:
    listener, near = service
    far = await listener.accept()
    listener.close()
    with pytest.raises(neblo.Error, match="is closed"):
        await listener.accept()
    async with near:
        (await near.open_stream())[1].close()
        reader, _writer = await far.accept_stream()
        assert await reader.read() == b""
        assert not near.is_closed() and not await near.is_resuming()
    await far.wait_until_closed()
    assert near.is_closed() and far.is_closed()


async def test_a_connection_tells_its_bytes_and_round_trip(service: tuple[neblo.Listener, neblo.Connection]) -> None:
    listener, near = service
    async with near:
        _reader, writer = await near.open_stream()
        writer.write(bytes(500_000))
        writer.write_eof()
        reader, _writer = await listener.accept_stream()
        assert len(await reader.read()) == 500_000
        stats = await near.stats()
        assert 500_000 <= stats.sent_bytes < 510_000 and stats.received_bytes < 100
        assert stats.rtt is not None and 0 < stats.rtt < 60


async def test_a_closed_listener_lets_its_handlers_finish_and_frees_its_name(circle: list[Member]) -> None:
    async def echo(reader: neblo.Reader, writer: neblo.Writer) -> None:
        async for line in reader:
            writer.write(line)

    node = await circle[1].find()
    listener = await node.listen("closing")
    serving = asyncio.create_task(listener.serve(echo))
    await listener.ready()
    streams = [await (await dial_new(await caller.find(), listener.address)).open_stream() for caller in circle[2:4]]
    for reader, writer in streams:
        writer.write(b"before\n")
        assert await reader.readline() == b"before\n"
    listener.close()
    with pytest.raises(neblo.Error, match="is closed"):
        await serving
    (await node.listen("closing")).close()
    for reader, writer in streams:
        writer.write(b"after\n")
        writer.write_eof()
        assert await reader.read() == b"after\n"


async def test_a_keeper_holds_posts_and_withdrawals_for_later(own_circle: list[Member]) -> None:
    own_circle[3].run("keep", "10MB")
    topic = (await own_circle[3].find()).topic("later")
    now, later = await topic.post("now"), await topic.post_later("later")
    assert later.appears_at > now.appears_at and now.has_second_copy
    assert (now.expires_at - now.appears_at).days in (29, 30)
    assert await topic.withdraw_later(now.withdrawal_token) > now.appears_at
    post = await read_change(topic.read())
    assert [listed.id for listed in await topic.list_posts()] == [post.id] == [now.id]
    assert now.withdrawal_token not in repr(now)
