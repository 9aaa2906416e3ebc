import asyncio
import sys

import httpx

import neblo.httpx


async def main(address: str) -> None:
    async with (
        await (await neblo.find_node()).dial(address, pause="all-traffic") as connection,
        httpx.AsyncClient(transport=neblo.httpx.Transport(connection), timeout=60) as client,
    ):
        print(repr((await client.get("http://service.localhost/")).text))


asyncio.run(main(*sys.argv[1:]))
