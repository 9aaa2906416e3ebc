"""A program gets only what its user grants."""

import asyncio
import json
import os
import subprocess
from contextlib import closing
from http.client import HTTPConnection

import pytest
from processes import EXAMPLES, Member, dial_new

import neblo

NOBODY = 65534


def request(token: str, method: str, path: str, **headers: str) -> int:
    with closing(HTTPConnection("127.0.0.1", int(token.split(":")[1]))) as port:
        port.request(method, path, headers={"authorization": f"Bearer {token}"} | headers)
        return port.getresponse().status


async def test_a_token_reaches_only_what_it_names(circle: list[Member]) -> None:
    server = await circle[1].find()
    named, found, other = [await server.listen(name, unlisted=name == "named") for name in ("named", "found", "other")]
    await asyncio.gather(named.ready(), found.ready(), other.ready())
    token = circle[3].grant("narrow", "--dial", named.address, "--find", "found", "--listen", "own", "--topic", "own")
    node, weak = await neblo.find_node(token=token), await neblo.find_node(token=token, allow_weak=True)
    await dial_new(node, named.address)
    await node.dial((await anext(node.watch_listeners("found"))).address)
    await node.listen("own")
    await node.topic("own").post("allowed")
    for call in (
        node.dial(other.address),
        node.listen("other"),
        anext(node.watch_listeners("other")),
        node.topic("other").post("refused"),
        anext(node.topic("other").read()),
        weak.dial(named.address),
        weak.listen("own"),
        weak.topic("own").post("refused"),
    ):
        with pytest.raises(neblo.Forbidden):
            await call
    listed = json.dumps(circle[3].run("tokens"))
    assert "narrow" in listed and token not in listed and named.address.split(".")[1] not in listed


def test_the_port_refuses_other_calls_and_web_pages(circle: list[Member]) -> None:
    token = circle[3].grant("curious", "--topic", "own")
    assert request(token, "GET", "/v1/framework") == 200
    paths = json.loads((EXAMPLES / "../neblo-app/openapi.json").read_text())["paths"]
    private = [(method, path) for path in paths for method in paths[path] if "security" not in paths[path][method]]
    assert {("get", "/v1/invitation"), ("post", "/v1/allow-weak"), ("post", "/v1/tokens")} < set(private)
    assert {request(token, method.upper(), path.format(draft=1)) for method, path in private} == {403}
    for headers in ({"origin": "null"}, {"host": "site.example"}, {"authorization": ""}):
        assert request(token, "GET", "/v1/framework", **headers) == 403
    assert request(token + "0", "GET", "/v1/framework") == 403
    with pytest.raises(neblo.Forbidden):
        asyncio.run(neblo.find_node(token=token + "0"))


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_another_user_needs_to_be_named(circle: list[Member]) -> None:
    for options, expected in ((["mine"], b"another user"), (["theirs", "--user", str(NOBODY)], b'"demo"')):
        token = circle[3].grant(*options, "--topic", "own")
        url = f"http://127.0.0.1:{token.split(':')[1]}/v1/framework"
        curl = ["curl", "-qs", "--noproxy", "*", "--oauth2-bearer", token, url]
        assert expected in subprocess.check_output(curl, user=NOBODY)


async def test_a_limit_refuses_one_program_and_no_other(circle: list[Member]) -> None:
    tokens = [circle[3].grant(name, "--topic", "own") for name in ("greedy", "modest")]
    greedy, modest = [await neblo.find_node(token=token) for token in tokens]
    readers = [greedy.states() for _ in range(32)]
    await asyncio.gather(*map(anext, readers))
    with pytest.raises(neblo.LimitReached, match="32 readers") as refusal:
        await anext(greedy.states())
    assert refusal.value.retry_after == 1
    await anext(modest.states())


async def test_revoking_ends_streams_and_the_port_refuses_the_last_token(circle: list[Member]) -> None:
    token = circle[4].grant("brief", "--listen", "brief")
    listener = await (await neblo.find_node(token=token)).listen("brief")
    await listener.ready()
    streams = [
        await (await dial_new(await circle[2].find(), listener.address)).open_stream(),
        await listener.accept_stream(),
    ]
    circle[4].run("tokens", "--revoke", "brief")
    for reader, _ in streams:
        with pytest.raises(ConnectionResetError):
            await reader.read()
    with pytest.raises(neblo.Forbidden, match="taken back"):
        await listener.accept_stream()
    assert circle[4].run("tokens") == []
    assert request(token, "GET", "/v1/framework") == 403
