import asyncio
import sys

import neblo


async def main() -> None:
    board = (await neblo.find_node()).topic("board")
    for note in sys.argv[1:]:
        await board.post(note)
    async for event in board.read():
        if isinstance(event, neblo.Post):
            print(repr(event.payload.decode(errors="replace")), flush=True)


asyncio.run(main())
