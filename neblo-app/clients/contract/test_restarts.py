"""A program keeps one HTTP client and one server, while everything around them restarts."""

import sys
import time
from contextlib import ExitStack
from pathlib import Path
from subprocess import Popen

import pytest
from drivers import HANG_LIMIT, JAVASCRIPT
from processes import EXAMPLES, run_circle, start

PROGRAMS = {
    "python": ([sys.executable, EXAMPLES / "python/web.py"], [sys.executable, Path(__file__).with_name("bot.py")]),
    "javascript": (["node", JAVASCRIPT / "web.mjs"], ["node", JAVASCRIPT / "bot.mjs"]),
}


def send_request(bot: Popen[str]) -> str:
    print(file=bot.stdin)
    return bot.stdout.readline().strip()


def wait_for_answer(bot: Popen[str]) -> None:
    deadline = time.monotonic() + HANG_LIMIT
    while (outcome := send_request(bot)) != "200":
        assert time.monotonic() < deadline, outcome


@pytest.mark.parametrize("language", PROGRAMS)
def test_an_http_client_outlives_each_restart(language: str) -> None:
    serve, call = PROGRAMS[language]
    with run_circle(6) as (_, host, caller, *_), ExitStack() as programs:
        service = programs.enter_context(host.start_program(*serve))
        address = service.stdout.readline().strip()
        token = caller.grant("bot", "--dial", address)
        bots = [
            programs.enter_context(caller.start_program(*call, address)),
            programs.enter_context(start(*call, address, NEBLO_TOKEN=token)),
        ]

        def wait_for_answers() -> None:
            for bot in bots:
                wait_for_answer(bot)

        wait_for_answers()
        service.terminate()
        service.wait()
        programs.enter_context(host.start_program(*serve))
        wait_for_answers()
        for member in (host, caller):
            member.run("stop")
            assert send_request(bots[0]) != "200"
            member.start()
            wait_for_answers()
            # This kills the node first.
            member.start()
            wait_for_answers()
