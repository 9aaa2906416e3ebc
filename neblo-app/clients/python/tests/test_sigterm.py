"""SIGTERM runs the shutdown of an ASGI app, as under uvicorn."""

import asyncio
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import Popen

import httpx
import pytest
from processes import Member, dial_new

import neblo.httpx

URL = "http://service.localhost/"


@contextmanager
def start_server(member: Member, variant: str) -> Iterator[tuple[Popen[str], str]]:
    """Returns the process, and the address of its first app."""
    with member.start_program(sys.executable, Path(__file__).with_name("signalled_server.py"), variant) as server:
        yield server, server.stdout.readline().strip()


@pytest.mark.parametrize("variant", ["asyncio", "uvloop"])
async def test_requests_finish_and_the_app_shuts_down(circle: list[Member], variant: str) -> None:
    with start_server(circle[1], variant) as (server, address):
        connection = await dial_new(await circle[2].find(), address)
        async with httpx.AsyncClient(transport=neblo.httpx.Transport(connection), timeout=120) as client:
            getting = asyncio.create_task(client.get(URL))
            assert await asyncio.to_thread(server.stdout.readline) == "a request has come\n"
            server.terminate()
            assert (await getting).json() == "the listener is closed"
        assert (server.stdout.read(), server.wait()) == ("app has shut down\n", -signal.SIGTERM)


@pytest.mark.parametrize("is_patient", [True, False])
def test_the_process_waits_for_all_apps_or_a_second_signal(circle: list[Member], is_patient: bool) -> None:
    with start_server(circle[1], "two apps") as (server, _):
        server.stdout.readline()
        server.terminate()
        assert server.stdout.readline() == "quick has shut down\n"
        if is_patient:
            print(file=server.stdin)
        else:
            server.terminate()
        assert (server.stdout.read(), server.wait()) == ("slow has shut down\n" if is_patient else "", -signal.SIGTERM)


def test_a_program_keeps_its_own_handler(circle: list[Member]) -> None:
    with start_server(circle[1], "own handler") as (server, _):
        server.terminate()
        assert (server.stdout.read(), server.wait()) == ("app has shut down\nthe signal has its default: False\n", 0)


def test_the_signal_gets_its_default_back(circle: list[Member]) -> None:
    with start_server(circle[1], "cancelled") as (server, _):
        print(file=server.stdin)
        assert (server.stdout.read(), server.wait()) == ("app has shut down\nthe signal has its default: True\n", 0)


async def test_the_signal_still_ends_a_forked_worker(circle: list[Member]) -> None:
    with start_server(circle[1], "asyncio") as (_, address):
        connection = await dial_new(await circle[2].find(), address)
        async with httpx.AsyncClient(transport=neblo.httpx.Transport(connection), timeout=120) as client:
            assert (await client.get(URL + "worker")).json() == -signal.SIGTERM
