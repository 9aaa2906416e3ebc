"""The one list of cases for all clients. No case asks which client it has."""

import secrets
from collections.abc import Callable
from pathlib import Path

import pytest
from drivers import CLIENTS, Driver, connect, transfer
from processes import Member, run_circle

Start = Callable[..., Driver]
Ends = tuple[Driver, Driver]
MIB = 1 << 20


@pytest.fixture(params=["python-javascript", "javascript-rust", "rust-python"])
def ends(circle: list[Member], start: Start, request: pytest.FixtureRequest) -> Ends:
    """The two ends of a stream. Each client has each role once."""
    near, far = map(start, request.param.split("-"), circle[1:])
    connect(near, far)
    return near, far


def test_each_direction_ends_by_itself(ends: Ends) -> None:
    for sender, receiver in (ends, ends[::-1]):
        receiver.begin("read")
        sender.run("write", size=MIB)
        sender.run("end")
        receiver.finish()
        assert receiver.run("count")["received"] == MIB
    ends[0].run("close")
    for end in ends:
        end.run("wait_until_closed")


def test_a_reader_that_stalls_stops_the_writer_and_loses_nothing(ends: Ends) -> None:
    near, far = ends
    memory = far.measure_memory()
    while not (error := near.attempt("write", size=MIB // 4, seconds=0.5)):
        assert near.run("count")["sent"] < 32 * MIB, "nothing slows the writer"
    assert error == "Timeout"
    assert far.measure_memory() < memory + 4 * MIB
    far.begin("read")
    near.run("end")
    far.finish()
    assert far.run("count")["received"] == near.run("count")["sent"]


@pytest.mark.parametrize("accident", ["reset", "kill"])
def test_a_break_is_no_end(ends: Ends, accident: str) -> None:
    near, far = ends
    transfer(near, far, 1000)
    if accident == "kill":
        near.process.kill()
    else:
        near.run("reset")
    assert far.attempt("read") == "ConnectionReset"


@pytest.mark.parametrize("is_finished", [True, False])
def test_closing_delivers_all_to_a_late_reader_and_breaks_what_is_unfinished(ends: Ends, is_finished: bool) -> None:
    near, far = ends
    near.run("write", size=100_000)
    if is_finished:
        near.run("end")
    near.run("close")
    assert far.attempt("read") == (None if is_finished else "ConnectionReset")
    assert far.run("count")["received"] == 100_000
    assert far.attempt("accept_stream") == "Ended"


def test_refused_bytes_fail_the_write_and_the_closing_but_the_answer_stays(ends: Ends) -> None:
    near, far = ends
    far.run("write", size=10)
    far.run("drop")
    assert near.attempt("write") == "BrokenPipe"
    near.run("read", size=10)
    assert near.run("count")["received"] == 10
    assert near.attempt("close") == "Aborted"


def test_a_cancelled_wait_loses_nothing(ends: Ends) -> None:
    near, far = ends
    name = secrets.token_hex(8)
    far.run("read_topic", name=name)
    address = far.run("listen", name=name)
    for verb in 2 * ("read", "accept_stream", "accept", "next_post", "wait_until_closed"):
        assert far.attempt(verb, seconds=0.02) == "Timeout"
    transfer(near, far, 10)
    near.run("open_stream")
    far.run("accept_stream")
    transfer(near, far, 10)
    connect(near, far, address)
    near.run("post", name=name, text="late")
    assert far.run("next_post") == "late"


@pytest.mark.parametrize("client", CLIENTS)
def test_many_posts_wait_their_turn_and_a_long_one_is_invalid(circle: list[Member], start: Start, client: str) -> None:
    author, topic = start(client, circle[1]), secrets.token_hex(8)
    author.run("post_many", name=topic, size=250)
    assert sorted(map(int, author.run("list_posts", name=topic))) == list(range(250))
    assert author.attempt("post", name=topic, text="x" * 4 * MIB) == "Invalid"


@pytest.mark.parametrize("client", CLIENTS)
def test_revoking_the_last_token_ends_everything_for_good(circle: list[Member], start: Start, client: str) -> None:
    far = start(client, circle[4], NEBLO_TOKEN=circle[4].grant(client, "--listen", client, "--topic", "quiet"))
    near = start("rust", circle[1])
    connect(near, far, far.run("listen", name=client))
    far.run("read_topic", name="quiet")
    assert far.attempt("next_post", seconds=0.05) == "Timeout"
    circle[4].run("tokens", "--revoke", client)
    assert near.attempt("read") == far.attempt("read") == "ConnectionReset"
    for verb in ("next_post", "accept", "open_stream", "post", "list_posts"):
        assert far.attempt(verb, name="quiet", text="refused") == "Forbidden", verb
    far.run("read_topic", name="quiet")
    assert far.attempt("next_post") == "Forbidden"


def test_programs_go_on_after_a_restart_and_list_their_posts_while_alone(start: Start, tmp_path: Path) -> None:
    with run_circle(5) as (*others, member):
        friend = start("rust", others[1])
        token = member.grant("revoked", "--topic", "news")
        revoked = [start(client, member, NEBLO_TOKEN=token) for client in CLIENTS]
        programs = [start(client, member) for client in CLIENTS]
        addresses = [program.run("listen", name=client) for program, client in zip(programs, CLIENTS, strict=True)]
        for program in revoked:
            assert program.run("list_posts", name="news") == []
        member.run("tokens", "--revoke", "revoked")
        withdrawal_token = friend.run("post", name="news", text="before")
        for program, address in zip(programs, addresses, strict=True):
            program.run("read_topic", name="news")
            assert program.run("next_post") == "before"
            connect(start("rust", others[1]), program, address)

        member.run("stop")
        for program in programs:
            assert program.attempt("read") == "ConnectionReset"
            assert program.attempt("post", name="news", text="lost") == "NotRunning"
        member.start()
        friend.run("post", name="news", text="after")
        for program, address in zip(programs, addresses, strict=True):
            assert program.run("next_post") == "after"
            connect(friend, program, address)
            transfer(friend, program, 10)
        for program in revoked:
            assert program.attempt("list_posts", name="news") == "Forbidden"

        programs[-1].run("withdraw", name="news", text=withdrawal_token)
        while programs[-1].run("list_posts", name="news") != ["after"]:
            assert programs[-1].attempt("next_post", seconds=0.1) == "Timeout"
        member.run("stop")
        # The demo deletes its folder when its last member stops.
        member.data_dir = member.data_dir.rename(tmp_path / "alone")
        for other in others[::-1]:
            other.run("stop")
        member.start()
        for program in [start(client, member) for client in CLIENTS]:
            assert program.run("list_posts", name="news") == ["after"]
            assert program.run("list_posts", name="empty") == []
