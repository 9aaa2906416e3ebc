"""Runs `neblo demo --circle` for the tests. The variable NEBLO names the program."""

import secrets
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from mock_node import MockNode, run_mock
from processes import Member, dial_new, run_circle

import neblo


@pytest.fixture(scope="session")
def circle() -> Iterator[list[Member]]:
    with run_circle(5) as members:
        yield members


@pytest.fixture
def own_circle() -> Iterator[list[Member]]:
    """A circle whose members a test may stop."""
    with run_circle(5) as members:
        yield members


@pytest.fixture
async def mock(tmp_path: Path) -> AsyncIterator[MockNode]:
    async with run_mock(tmp_path) as node:
        yield node


@pytest.fixture
async def service(circle: list[Member]) -> AsyncIterator[tuple[neblo.Listener, neblo.Connection]]:
    """A listener, and a connection to it."""
    async with await (await circle[1].find()).listen(secrets.token_hex(8)) as listener:
        await listener.ready()
        yield listener, await dial_new(await circle[2].find(), listener.address)


@pytest.fixture
async def ends(service: tuple[neblo.Listener, neblo.Connection]) -> list[neblo.Connection]:
    """Both ends of a connection."""
    return [service[1], await service[0].accept()]
