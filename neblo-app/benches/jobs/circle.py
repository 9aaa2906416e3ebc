"""Starts five nodes as their users would."""

import json
import os
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import Any, Self, TypeVar

from api import Api
from drivers import Driver
from inputs import Inputs
from processes import NEBLO, start
from service import Service

T = TypeVar("T")


def wait_until(check: Callable[[], T | None], pause: float = 0.02) -> T:
    """Only the job's deadline ends it."""
    while not (found := check()):
        time.sleep(pause)
    return found


class Member:
    """A node of the program, with a home folder of its own."""

    process: subprocess.Popen[str]

    def __init__(self, home: Path, stack: ExitStack) -> None:
        self.home = home
        self.stack = stack
        self.data_dir = home / "data"
        self.variables = {"HOME": str(home), "NEBLO_DATA_DIR": str(self.data_dir), "PATH": os.environ["PATH"]}
        self.api = Api(self.data_dir)

    def run(self, *args: str | Path, stdin: str = "") -> list[Any]:
        """Runs a command, and returns its lines of JSON."""
        command = [NEBLO, *args, "--json"]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, env=self.variables, cwd=self.home)
        assert done.returncode == 0, (args[0], done.stdout[-300:], done.stderr[-300:])
        return [json.loads(line) for line in done.stdout.splitlines()]

    def begin(self, *args: str) -> tuple[subprocess.Popen[str], Any]:
        """Starts a command that goes on, and returns it with its first line."""
        with (self.home / "log").open("a") as log:
            command = [NEBLO, *args, "--json"]
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True, env=self.variables)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process, json.loads(process.stdout.readline())

    def start_node(self, *args: str) -> None:
        self.process, _ = self.begin(*args)

    def wait_until_ready(self) -> None:
        wait_until(lambda: self.api.status()["ready"])


class Circle:
    """`near` runs the interface under test, and `far` is its other end."""

    embedded: Driver

    def __init__(self, inputs: Inputs) -> None:
        self.stack = ExitStack()
        self.founder, self.near, self.far, self.keeper = (Member(inputs.make_folder(), self.stack) for _ in range(4))
        self.inputs = inputs
        # The separate files that the caller has published.
        self.published: list[Path] = []
        # The caller's latest topic, and the tokens that withdraw its posts.
        self.topic = ""
        self.tokens: list[str] = []

    @classmethod
    def start(cls, inputs: Inputs, embeds: bool) -> Self:
        circle = cls(inputs)
        try:
            circle.form(embeds)
        except BaseException:
            circle.stop()
            raise
        return circle

    def form(self, embeds: bool) -> None:
        # `new` leaves its node in the background, where it is no child of this process.
        self.stack.callback(subprocess.run, [NEBLO, "stop"], env=self.founder.variables, capture_output=True)
        self.founder.run("new", "benchmark", "--no-code")
        self.founder.run("stop")
        self.founder.start_node("up")
        friends = [self.near, self.far, self.keeper]
        fifth = Member(self.inputs.make_folder(), self.stack)
        if not embeds:
            friends.append(fifth)
        for friend in friends:
            friend.start_node("join", self.invite())
        if embeds:
            self.embedded = Driver(self.stack.enter_context(start(NEBLO.with_name("bench-driver"), fifth.data_dir)))
            self.embedded.run("join", text=self.invite())
        for member in [self.founder, *friends]:
            member.wait_until_ready()
        # A node builds its path for downloads when it first needs it.
        links = self.offer([self.inputs.write_file()])
        self.near.api.get(links, str(self.inputs.make_folder()))
        if embeds:
            self.embedded.run("get", links=links, folder=str(self.inputs.make_folder()))

    def invite(self) -> str:
        return self.founder.run("invite")[0]["code"]

    def offer(self, paths: list[Path]) -> list[str]:
        """Lets `far` publish, and returns the links once `near` lists the last."""
        links = [publication["link"] for publication in self.far.run("publish", *paths)]
        wait_until(lambda: self.near.api.find(paths[-1].stem))
        return links

    @cached_property
    def service(self) -> Service:
        """A server that `far` exposes."""
        service = self.stack.enter_context(Service())
        exposed = self.far.run("expose", str(service.port))[0]
        service.link = exposed["link"]
        service.address = exposed["address"]
        return service

    def stop(self) -> None:
        self.stack.close()
