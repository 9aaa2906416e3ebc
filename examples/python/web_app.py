"""An ordinary FastAPI app, which knows nothing of NEBLO."""

from fastapi import FastAPI, WebSocket

# The generated description of the API would name versions.
app = FastAPI(openapi_url=None)


@app.get("/")
async def greet() -> dict[str, str]:
    return {"hello": "friend"}


@app.websocket("/shout")
async def shout(socket: WebSocket) -> None:
    await socket.accept()
    async for text in socket.iter_text():
        await socket.send_text(text.upper())
