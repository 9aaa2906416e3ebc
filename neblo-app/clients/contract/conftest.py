from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
from drivers import Driver, start_driver
from processes import Member, run_circle


@pytest.fixture(scope="session")
def circle() -> Iterator[list[Member]]:
    with run_circle(5) as members:
        yield members


@pytest.fixture
def start() -> Iterator[Callable[..., Driver]]:
    """Starts drivers that end with the test."""
    with ExitStack() as drivers:
        yield lambda *args, **variables: drivers.enter_context(start_driver(*args, **variables))
