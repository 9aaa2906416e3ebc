import asyncio
import sys

import neblo


async def main(address: str, text: str = "hello") -> None:
    node = await neblo.find_node()
    async with await node.dial(address) as connection:
        reader, writer = await connection.open_stream()
        writer.write(text.encode())
        writer.write_eof()
        print(repr((await reader.readline()).decode(errors="replace")))


asyncio.run(main(*sys.argv[1:]))
