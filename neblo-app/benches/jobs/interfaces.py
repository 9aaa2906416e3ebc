"""Starts a caller for each interface. All take the same verbs, as far as they offer a job."""

import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from api import HITS, Api, EmptyApi
from callers import Caller, PageCaller
from circle import Circle, Member
from drivers import Driver, start_driver
from processes import Member as ClientMember
from processes import start
from streams import SocketCaller, Stream

CLIENTS = ("Rust", "Python", "JavaScript")
EMBEDDED = ("Files", "framework")
INTERFACES = ("command", "proxy", "API", *CLIENTS, *EMBEDDED, "page")
PEERS = ("exiftool", "vips", "direct")
EMPTY_PROGRAM = shutil.which("true")
PAGE_DRIVER = Path(__file__).parents[2] / "page/browser-test/driver.js"


class Command(SocketCaller):
    def __init__(self, member: Member) -> None:
        self.member = member

    def status(self) -> Any:
        return self.member.run("status")[0]

    def publish(self, paths: list[str]) -> None:
        self.member.run("publish", *paths)

    def unpublish(self, text: str) -> None:
        self.member.run("unpublish", text)

    def get(self, links: list[str], folder: str) -> None:
        self.member.run("get", "-", f"{folder}/", stdin="\n".join(links))

    def search(self, text: str) -> list[str]:
        return [hit["name"] for hit in self.member.run("search", text)]

    def browse(self) -> list[str]:
        return [hit["name"] for hit in self.member.run("browse", "--limit", str(HITS))]

    def list_own(self) -> list[str]:
        return [publication["name"] for publication in self.member.run("list")]

    def dial(self, name: str) -> None:
        self.process, listening = self.member.begin("connect", name)
        self.url = urlsplit(f"http://{listening['at']}/")

    def open_stream(self) -> None:
        self.stream = Stream(socket.create_connection((self.url.hostname, self.url.port)))
        self.stream.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)

    def close(self) -> None:
        self.process.terminate()
        self.process.wait()

    def locate(self) -> list[str]:
        """Returns the arguments that lead curl to the service."""
        return [self.url.geturl()]


class Proxy(Command):
    def dial(self, name: str) -> None:
        self.process, listening = self.member.begin("proxy", name)
        self.url = urlsplit(listening["http_proxy"])
        self.host = listening["hosts"][0]

    def open_stream(self) -> None:
        tunnel = HTTPConnection(self.url.netloc)
        tunnel.set_tunnel(self.host, 80)
        tunnel.connect()
        self.stream = Stream(tunnel.sock)

    def locate(self) -> list[str]:
        return ["--proxy", self.url.geturl(), f"http://{self.host}/"]


def start_empty_program() -> None:
    subprocess.run([EMPTY_PROGRAM], input="", capture_output=True, text=True, check=True)


@contextmanager
def start_caller(interface: str, circle: Circle) -> Iterator[Caller]:
    """The other tools get the command for their preparations. A driver answers `count` without its node."""
    near = circle.near
    node = near.process.pid
    if interface in EMBEDDED:
        driver = circle.embedded
        yield Caller(interface, driver, [driver.process.pid], partial(driver.attempt, "count"))
    elif interface in CLIENTS:
        with start_driver(interface.lower(), ClientMember(str(near.data_dir))) as driver:
            driver.run("list_posts", name="start")  # waits until it has loaded
            yield Caller(interface, driver, [node, driver.process.pid], partial(driver.attempt, "count"))
    elif interface == "page":
        with start("node", PAGE_DRIVER) as process:
            caller = PageCaller(Driver(process), [node])
            caller.run("enter", text=near.run("open", "--print")[0]["address"])
            yield caller
    elif interface == "API":
        yield Caller(interface, Api(near.data_dir), [node], EmptyApi().status)
    else:
        command = Proxy(near) if interface == "proxy" else Command(near)
        yield Caller(interface, command, [] if interface in PEERS else [node], start_empty_program)
