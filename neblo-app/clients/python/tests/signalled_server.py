"""Serves apps for `test_sigterm.py`, and prints each of their steps. Its argument names a variant."""

import asyncio
import multiprocessing
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from multiprocessing.synchronize import Event

import uvloop
from fastapi import FastAPI

import neblo.asgi

VARIANT = sys.argv[1]


def say(text: object) -> None:
    print(text, flush=True)


async def wait_for_test() -> None:
    await asyncio.to_thread(sys.stdin.readline)


async def serve(name: str, is_slow_to_stop: bool = False) -> None:
    listener = await (await neblo.find_node()).listen(name)

    @asynccontextmanager
    async def live(_: FastAPI) -> AsyncIterator[None]:
        await listener.ready()
        say(listener.address)
        yield
        if is_slow_to_stop:
            await wait_for_test()
        say(f"{name} has shut down")

    app = FastAPI(lifespan=live)

    @app.get("/")
    async def answer_late() -> str:
        say("a request has come")
        with suppress(neblo.Error):
            await listener.accept()
        return "the listener is closed"

    @app.get("/worker")
    async def end_worker() -> int | None:
        context = multiprocessing.get_context("fork")
        worker = context.Process(target=work, args=[has_started := context.Event()])
        worker.start()
        has_started.wait()
        worker.terminate()
        worker.join()
        return worker.exitcode

    await neblo.asgi.serve(listener, app)


def work(has_started: Event) -> None:
    has_started.set()
    signal.pause()


async def main() -> None:
    if VARIANT == "two apps":
        await asyncio.gather(serve("quick"), serve("slow", is_slow_to_stop=True))
    elif VARIANT in ("own handler", "cancelled"):
        serving = asyncio.create_task(serve("app"))
        if VARIANT == "own handler":
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, serving.cancel)
        else:
            await wait_for_test()
            serving.cancel()
        await asyncio.wait([serving])
        say(f"the signal has its default: {signal.getsignal(signal.SIGTERM) is signal.SIG_DFL}")
    else:
        await serve("app")


(uvloop.run if VARIANT == "uvloop" else asyncio.run)(main())
