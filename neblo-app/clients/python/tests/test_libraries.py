"""Stock servers and clients work with the package."""

import asyncio
import os
import ssl
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from subprocess import check_output

import httpx
import pytest
import trustme
from aiohttp import web
from fastapi import FastAPI, Request, Response
from mock_node import MockNode
from processes import EXAMPLES, Member, dial_new
from wsproto import ConnectionType, WSConnection, events

import neblo.asgi
import neblo.httpx

URL = "http://service.localhost/"


def test_the_package_alone_needs_none_of_them() -> None:
    modules = check_output([sys.executable, "-c", "import neblo, sys; print(*sys.modules)"], text=True).split()
    assert not {"httpx", "httpcore", "uvicorn"} & set(modules)


async def test_the_example_has_a_websocket_but_no_port_clock_or_version(circle: list[Member]) -> None:
    with circle[1].start_program(sys.executable, EXAMPLES / "python/web.py") as server:
        connection = await dial_new(await circle[2].find(), server.stdout.readline().strip())
        async with httpx.AsyncClient(transport=neblo.httpx.Transport(connection), timeout=120) as client:
            for path, status in (("", 200), ("docs", 404), ("openapi.json", 404)):
                answer = await client.get(URL + path)
                assert (answer.status_code, set(answer.headers)) == (status, {"content-length", "content-type"})
        for path, kind in (("/refused", events.RejectConnection), ("/shout", events.AcceptConnection)):
            reader, writer = await connection.open_stream()
            socket = WSConnection(ConnectionType.CLIENT)
            writer.write(socket.send(events.Request("service.localhost", path)))
            socket.receive_data(head := await reader.readuntil(b"\r\n\r\n"))
            assert isinstance(next(socket.events()), kind)
            assert b"date:" not in head.lower() and b"server:" not in head.lower()
        writer.write(socket.send(events.TextMessage("hello")))
        socket.receive_data(await reader.read(100))
        assert next(socket.events()).data == "HELLO"
        assert f"pid={server.pid}," not in check_output(["ss", "-ltuxp"], text=True)


async def test_an_app_has_its_lifespan_and_learns_nothing_of_httpx(
    service: tuple[neblo.Listener, neblo.Connection], monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = []

    @asynccontextmanager
    async def live(_: FastAPI) -> AsyncIterator[dict[str, str]]:
        yield {"phase": "started"}
        seen.append("stopped")

    app = FastAPI(lifespan=live)

    @app.put("/")
    async def echo(request: Request) -> Response:
        seen.append((request.state.phase, request.client.host, request.headers.get("user-agent")))
        return Response(await request.body())

    app.put("/away")(lambda: Response(status_code=307, headers={"location": "http://other.localhost:1/"}))
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    monkeypatch.setenv("no_proxy", "")
    serving = asyncio.create_task(neblo.asgi.serve(service[0], app))
    transport = neblo.httpx.Transport(service[1])
    async with service[1], httpx.AsyncClient(transport=transport, timeout=120, follow_redirects=True) as client:
        content = os.urandom(3_000_000)
        assert (await client.put(URL, content=content, headers={"x-forwarded-for": "127.0.0.1"})).content == content
        assert (await client.put(URL + "away")).url.host == "other.localhost"
    serving.cancel()
    await asyncio.wait([serving])
    assert seen == [("started", "192.0.2.1", None), ("started", "192.0.2.1", None), "stopped"]


async def test_an_app_that_fails_to_start_raises_with_its_cause(mock: MockNode) -> None:
    @asynccontextmanager
    async def live(_: FastAPI) -> AsyncIterator[None]:
        yield {}["database"]

    listener, _ = await mock.listen()
    with pytest.raises(RuntimeError, match="failed to start") as failure:
        await neblo.asgi.serve(listener, FastAPI(lifespan=live))
    assert isinstance(failure.value.__cause__, KeyError)


async def test_httpx_speaks_tls_and_keeps_a_user_agent_of_yours(ends: list[neblo.Connection]) -> None:
    authority = trustme.CA()
    verify, server = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.configure_trust(verify)
    authority.issue_cert("service.localhost").configure_cert(server)
    async with httpx.AsyncClient(transport=neblo.httpx.Transport(ends[0], verify=verify), timeout=120) as client:
        getting = asyncio.create_task(client.get("https://service.localhost/", headers={"user-agent": "mine"}))
        reader, writer = await ends[1].accept_stream()
        await writer.start_tls(server)
        assert b"user-agent: mine\r\n" in await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\nsecret")
        writer.close()
        assert (await getting).text == "secret"


async def test_httpx_gets_its_own_errors(ends: list[neblo.Connection]) -> None:
    async with httpx.AsyncClient(transport=neblo.httpx.Transport(ends[0]), timeout=120) as client:
        getting = asyncio.create_task(client.get(URL))
        reader, writer = await ends[1].accept_stream()
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\nhalf")
        writer.reset()
        with pytest.raises(httpx.ReadError, match="broke"):
            await getting
        with pytest.raises(httpx.ReadTimeout):
            await client.get(URL, timeout=httpx.Timeout(120, read=0.05))
        await ends[0].close()
        with pytest.raises(httpx.ConnectError, match="ended"):
            await client.get(URL)


async def test_aiohttp_serves_as_a_protocol(service: tuple[neblo.Listener, neblo.Connection]) -> None:
    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        return web.FileResponse(__file__) if request.path == "/file" else web.Response(text=request.remote)

    serving = asyncio.create_task(service[0].serve_protocol(web.Server(answer)))
    async with httpx.AsyncClient(transport=neblo.httpx.Transport(service[1]), timeout=120) as client:
        assert (await client.get(URL)).text == "192.0.2.1"
        assert (await client.get(URL + "file")).content == Path(__file__).read_bytes()
    serving.cancel()
