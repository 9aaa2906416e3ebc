import asyncio

import neblo


async def shout(reader: neblo.Reader, writer: neblo.Writer) -> None:
    writer.write((await reader.readline()).upper())


async def main() -> None:
    node = await neblo.find_node()
    listener = await node.listen("shout")
    print(listener.address, flush=True)
    await listener.serve(shout)


asyncio.run(main())
