import asyncio
import sys

import httpx

import neblo.httpx


async def main(address: str) -> None:
    transport = neblo.httpx.ServiceTransport(await neblo.find_node(), address)
    async with httpx.AsyncClient(transport=transport, timeout=60) as client:
        print(repr((await client.get("http://service.localhost/")).text))


asyncio.run(main(*sys.argv[1:]))
