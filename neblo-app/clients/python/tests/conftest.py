"""Runs `neblo demo --circle` for the tests. The variable NEBLO names the program."""

import json
from collections.abc import AsyncIterator, Iterator

import pytest
from processes import NEBLO, Member, dial_new, start

import neblo


def run_circle(size: int) -> Iterator[list[Member]]:
    with start(NEBLO, "demo", "--circle", "--json", "--nodes", str(size)) as demo:
        members = [Member(member["data_dir"]) for member in json.loads(demo.stdout.readline())["members"]]
        yield members
        for member in members:
            member.kill()
    assert demo.returncode == 0
    assert not members[0].data_dir.exists()


@pytest.fixture(scope="session")
def circle() -> Iterator[list[Member]]:
    yield from run_circle(5)


@pytest.fixture
def own_circle() -> Iterator[list[Member]]:
    """A circle whose members a test may stop."""
    yield from run_circle(5)


@pytest.fixture
async def ends(circle: list[Member], request: pytest.FixtureRequest) -> AsyncIterator[list[neblo.Connection]]:
    """Both ends of a connection."""
    async with await (await circle[1].find()).listen(request.node.name) as listener:
        await listener.ready()
        yield [await dial_new(await circle[2].find(), listener.address), await listener.accept()]
