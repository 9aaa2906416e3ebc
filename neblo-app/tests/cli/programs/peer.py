"""Echoes one stream that it has dialled and one that it has accepted. Then it posts."""

import asyncio
import sys

import neblo


async def echo(reader: neblo.Reader, writer: neblo.Writer) -> None:
    async with writer:
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()


async def main() -> None:
    node = await neblo.find_node(sys.argv[1])
    listener = await node.listen("python")
    await listener.ready()
    print(listener.address)
    async with await node.dial((await anext(node.watch_listeners("rust"))).address) as connection:
        await echo(*await connection.open_stream())
    async with await listener.accept() as connection:
        await echo(*await connection.accept_stream())
    await node.topic("board").post("from Python")


asyncio.run(main())
