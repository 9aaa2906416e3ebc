import asyncio

from web_app import app

import neblo.asgi


async def main() -> None:
    listener = await (await neblo.find_node()).listen("web")
    print(listener.address, flush=True)
    await neblo.asgi.serve(listener, app)


asyncio.run(main())
