"""Python and JavaScript call each other."""

import sys
from collections.abc import Callable

import pytest
from drivers import JAVASCRIPT, Driver, connect
from processes import EXAMPLES, Member, run_circle

MIB = 1 << 20


def count_relayed(member: Member) -> int:
    return member.run("status")[0]["relayed_bytes"]


def test_each_calls_the_other_across_a_killed_relay(start: Callable[..., Driver]) -> None:
    with run_circle(7) as (first, second, *relays):
        # The demo's own members share one process.
        for relay in relays:
            relay.run("stop")
            relay.start()
        ends = [start("python", first), start("javascript", second)]
        for near, far in (ends, ends[::-1]):
            connect(near, far)
            before = {relay: count_relayed(relay) for relay in relays}
            far.begin("write", size=16 * MIB)
            near.run("read", size=2 * MIB)
            while not (busy := [relay for relay in relays if count_relayed(relay) > before[relay] + MIB]):
                pass
            busy[0].kill()
            relays.remove(busy[0])
            near.begin("read")
            far.finish()
            far.run("end")
            near.finish()
            assert near.run("count")["received"] == 16 * MIB


def write_command(example: str) -> list[object]:
    return (
        [sys.executable, EXAMPLES / "python" / example] if example.endswith(".py") else ["node", JAVASCRIPT / example]
    )


@pytest.mark.parametrize(
    ("service", "caller", "answer"),
    [
        ("service.py", "call.mjs", "HELLO"),
        ("service.mjs", "call.py", "HELLO"),
        ("web.mjs", "fetch.py", '{"hello":"friend"}'),
    ],
)
def test_the_examples_call_each_other(circle: list[Member], service: str, caller: str, answer: str) -> None:
    with circle[1].start_program(*write_command(service)) as server:
        address = server.stdout.readline().strip()
        with circle[2].start_program(*write_command(caller), address) as call:
            assert (call.stdout.read(), call.wait()) == (f"{answer!r}\n", 0)


@pytest.mark.parametrize("file", ["client.test.js", "agent.test.js"])
def test_what_only_javascript_has(circle: list[Member], file: str) -> None:
    with circle[1].start_program("node", JAVASCRIPT / file, circle[2].data_dir) as tests:
        print(tests.stdout.read())
        assert tests.wait() == 0
