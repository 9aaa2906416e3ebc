#!/usr/bin/env python3
"""Lets a release's program fill a data directory, and packs it as VERSION.tar.gz in this folder. It needs root.

The archive has Ann's home in `ann`, the files as a friend must get them in `expected`, and what the program has
printed in `facts.json`.

Usage: make.py PROGRAM VERSION
"""

import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
PHOTO = HERE.parent.parent / "traces/tests/files/place.jpg"
ROOT = Path("/home")
EXPECTED = ROOT / "expected"
PROGRAM = ROOT / "neblo"
NETWORK = "club"
# The low rate keeps a download unfinished.
SETTINGS = """\
join_cost = 0
listen = ["/ip4/127.0.0.1/tcp/0"]

[limits]
download_rate = "100 KiB/s"
"""
# In a circle, publications would otherwise return at random times, hours after a start.
NO_DELAYS = "\n[paths]\nreturn_within = 0\n"


class Person:
    def __init__(self, name: str, settings: str) -> None:
        self.home = ROOT / name
        self.data = self.home / "data"
        self.data.mkdir(mode=0o700, parents=True)
        (self.data / "neblo.toml").write_text(settings)
        self.environment = {"HOME": str(self.home), "NEBLO_DATA_DIR": str(self.data), "NEBLO_OPEN": "1"}

    def spawn(self, *words: str) -> subprocess.Popen[str]:
        pipe = subprocess.PIPE
        return subprocess.Popen(
            [PROGRAM, *words], cwd=self.home, env=self.environment, stdin=pipe, stdout=pipe, text=True
        )

    def run(self, *words: str, piped: str = "") -> str:
        command = self.spawn(*words)
        output, _ = command.communicate(piped, timeout=120)
        if command.returncode != 0:
            sys.exit(f"neblo {' '.join(words)} has failed: {output}")
        return output

    def ask(self, *words: str) -> list[Any]:
        return [json.loads(line) for line in self.run(*words, "--json").splitlines()]

    def start(self, *words: str) -> Any:
        self.node = self.spawn(*words, "--json")
        assert self.node.stdout
        return json.loads(self.node.stdout.readline())

    def publish(self, name: str, *words: str, piped: str = "") -> list[str]:
        """Returns the link in both forms: as people get it, and as scripts do."""
        printed = self.run("publish", *words, piped=piped).split()
        [listed] = [item for item in self.ask("list") if item.get("name") == name]
        return [next(word for word in printed if word.startswith("neblo:")), listed["link"]]

    def call(self, path: str, **fields: str) -> Any:
        command = ["curl", "-sS", "--fail", "--unix-socket", str(self.data / "neblo.sock"), "http://localhost" + path]
        return json.loads(subprocess.check_output([*command, "--json", json.dumps(fields)]))


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"not in time: {what}")
        time.sleep(0.3)


def write(path: Path, text: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)


def give_consent(version: list[int]) -> list[str]:
    """Ann leads the only subgroup, which the first release calls weak anonymity."""
    return ["--allow-weak"] if version < [0, 2, 0] else []


def start_network(version: list[int], ann: Person, friends: list[Person]) -> Any:
    if version >= [0, 2, 1]:
        ann.run("new", NETWORK)
        ann.run("stop")
    started = ann.start("up", "--network", NETWORK)
    for friend in friends:
        if version >= [0, 2, 1]:
            friend.start("join", ann.ask("invite")[0]["code"])
        else:
            friend.start("up", "--network", NETWORK, "--bootstrap", started["bootstrap"][0])
    wait_until("all are ready", lambda: all(person.ask("status")[0]["ready"] for person in [ann, *friends]))
    return started


def fill(version: list[int], ann: Person, ben: Person) -> dict[str, Any]:
    """Uses each feature that the release has. Returns what the commands have printed."""
    write(ann.home / "notes.txt", "The key is under the mat.\n" * 2000)
    write(ann.home / "holiday/plan.txt", "We leave on Monday.\n")
    write(ann.home / "holiday/coast/diary.txt", "The sea is calm.\n")
    # Ann is a keeper too. Its copies would stand in for the files that a later release loses.
    unkept = ["--no-copies"] if version >= [0, 2, 2] else []
    links = {"notes.txt": ann.publish("notes.txt", "notes.txt", *give_consent(version))}
    links["holiday"] = ann.publish("holiday", "holiday", *unkept, *give_consent(version))
    facts: dict[str, Any] = {"links": links}
    if version >= [0, 2, 0]:
        links["piped.txt"] = ann.publish("piped.txt", "-", "--name", "piped.txt", *unkept, piped="The only copy.\n")
        facts["service"] = ann.ask("expose", f"unix:{ann.home}/site.sock")[0]["link"]
        facts["code"] = ann.ask("invite")[0]["code"]
    if version >= [0, 2, 1]:
        links["photo.jpg"] = ann.publish("photo.jpg", "photo.jpg", "--clean", *unkept)
    for name, forms in links.items():
        ben.run("get", forms[0], "-o", str(EXPECTED / name))
    if version >= [0, 2, 2]:
        ann.run("keep", "100MB")
        write(ben.home / "recipe.txt", "Take three eggs.\n")
        links["recipe.txt"] = ben.publish("recipe.txt", "recipe.txt", "--wait-kept")
        shutil.copy(ben.home / "recipe.txt", EXPECTED)
    if version >= [0, 2, 3]:
        facts["recovery"] = ann.ask("recover", "--print")[0]["text"]
    if version >= [0, 2, 4]:
        facts["token"] = ann.ask("grant", "chess", "--topic", "games")[0]["token"]
        # In Base64, the payloads are "e4" and "e5".
        facts["receipt"] = ann.call("/v1/topics/post", topic="games", payload="ZTQ=")
        ben.call("/v1/topics/post", topic="games", payload="ZTU=")
    return facts


def begin_download(version: list[int], ann: Person, ben: Person) -> None:
    write(EXPECTED / "film.txt", "Nothing happens.\n" * 50_000)
    shutil.copy(EXPECTED / "film.txt", ben.home)
    options = ["--no-copies"] if version >= [0, 2, 2] else []
    ann.spawn("get", ben.publish("film.txt", "film.txt", *options)[0], *give_consent(version))
    wait_until("a part has arrived", lambda: any(item["done"] > 200_000 for item in ann.ask("transfers")))


def make(program: str, release: str) -> None:
    # The new /home may hide the program and the repository, so this opens them first.
    code = Path(program).read_bytes()
    photo = PHOTO.read_bytes()
    os.chdir(HERE)
    subprocess.run(["mount", "-t", "tmpfs", "home", ROOT], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    PROGRAM.write_bytes(code)
    PROGRAM.chmod(0o755)
    EXPECTED.mkdir()
    version = [int(number) for number in release.split(".")]
    settings = SETTINGS + NO_DELAYS if version >= [0, 2, 1] else SETTINGS
    ann, *friends = (Person(name, settings) for name in ["ann", "ben", "cleo", "dan", "eve"])
    (ann.home / "photo.jpg").write_bytes(photo)

    started = start_network(version, ann, friends)
    facts = fill(version, ann, friends[0])
    begin_download(version, ann, friends[0])
    ann.node.terminate()
    ann.node.wait()

    facts |= {"peer_id": started["peer_id"], "stopped_at": int(time.time())}
    write(ROOT / "facts.json", json.dumps(facts, indent=2) + "\n")
    # Only this format keeps the dates of files exactly.
    archive = f"{release}.tar.gz"
    subprocess.run(["tar", "--format=posix", "-czf", archive, "-C", ROOT, "ann", "expected", "facts.json"], check=True)


if len(sys.argv) != 3:
    sys.exit(__doc__)
if os.getpid() != 1:
    # The nodes get a network and a /home of their own, and end with this process.
    namespaces = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
    os.execvp("unshare", ["unshare", *namespaces, sys.executable, *sys.argv])
make(*sys.argv[1:])
