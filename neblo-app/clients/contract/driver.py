"""Makes the calls that the cases and the benchmark send it. The README has the commands."""

import asyncio
import json
import sys
from typing import Any

import neblo

BLOCK = 1 << 16
PERIOD = 251
PATTERN = bytes(at % PERIOD for at in range(BLOCK + PERIOD))


class Driver:
    sent = 0
    received = 0

    async def run(self, node: neblo.Node, verb: str, name: str = "", text: str = "", size: int = sys.maxsize) -> Any:
        match verb:
            case "listen":
                self.listener = await node.listen(name)
                return self.listener.address
            case "ready":
                await self.listener.ready()
            case "dial":
                self.connection = await node.dial(name)
            case "accept":
                self.connection = await self.listener.accept()
            case "close":
                await self.connection.close()
            case "wait_until_closed":
                await self.connection.wait_until_closed()
            case "open_stream":
                self.hold(*await self.connection.open_stream())
            case "accept_stream":
                self.hold(*await self.connection.accept_stream())
            case "write":
                await self.write(size)
            case "read":
                await self.read(size)
            case "count":
                return {"sent": self.sent, "received": self.received}
            case "end":
                self.writer.write_eof()
            case "reset":
                self.writer.reset()
            case "drop":
                self.writer.close()
            case "post":
                return (await node.topic(name).post(text)).withdrawal_token
            case "post_many":
                await asyncio.gather(*(node.topic(name).post(str(number)) for number in range(size)))
            case "withdraw":
                await node.topic(name).withdraw(text)
            case "list_posts":
                return [post.payload.decode() for post in await node.topic(name).list_posts()]
            case "read_topic":
                self.posts = node.topic(name).read()
            case "next_post":
                return await anext(post.payload.decode() async for post in self.posts if isinstance(post, neblo.Post))
            case "request":
                for _ in range(size):
                    await self.request(text == "new")
            case _:
                raise ValueError(verb)

    def hold(self, reader: neblo.Reader, writer: neblo.Writer) -> None:
        self.reader = reader
        self.writer = writer
        self.sent = self.received = 0

    async def write(self, size: int) -> None:
        goal = self.sent + size
        while self.sent < goal:
            block = memoryview(PATTERN)[self.sent % PERIOD :][: min(BLOCK, goal - self.sent)]
            self.writer.write(block)
            self.sent += len(block)
            await self.writer.drain()

    async def read(self, size: int) -> None:
        goal = self.received + size
        while self.received < goal and (block := await self.reader.read(BLOCK)):
            assert PATTERN.startswith(block, self.received % PERIOD)
            self.received += len(block)

    async def request(self, opens_stream: bool) -> None:
        if opens_stream:
            self.writer.close()
            self.hold(*await self.connection.open_stream())
        await self.write(100)
        await self.read(100)


async def main() -> None:
    node = await neblo.find_node()
    driver = Driver()
    while line := await asyncio.to_thread(sys.stdin.readline):
        command = json.loads(line)
        seconds = command.pop("seconds")
        try:
            answer = {"result": await asyncio.wait_for(driver.run(node, **command), seconds)}
        except neblo.Error as error:
            answer = {"error": error.reason.title().replace("_", "")}
        except (OSError, asyncio.TimeoutError) as error:
            answer = {"error": type(error).__name__.removesuffix("Error")}
        print(json.dumps(answer), flush=True)


asyncio.run(main())
