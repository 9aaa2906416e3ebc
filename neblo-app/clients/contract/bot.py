"""Keeps one httpx client. For each line of its input, it prints the status of a request, or the failure."""

import asyncio
import sys

import httpx

import neblo.httpx


async def main(address: str) -> None:
    transport = neblo.httpx.ServiceTransport(await neblo.find_node(), address, pause="all-traffic")
    async with httpx.AsyncClient(transport=transport) as client:
        while await asyncio.to_thread(sys.stdin.readline):
            try:
                print((await client.get("http://service.localhost/")).status_code, flush=True)
            except httpx.TransportError as error:
                print(repr(error), flush=True)


asyncio.run(main(*sys.argv[1:]))
