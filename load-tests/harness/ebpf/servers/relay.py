"""Usage: relay.py threads|pool|asyncio PORT UPSTREAM_PORT. With `pool`, a request's thread leaves its call to another."""
import asyncio
import contextlib
import random
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

MODE, PORT, UPSTREAM = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
TIMER = b'GET /timer HTTP/1.1\r\nHost: relay\r\n\r\n'
POOL = ThreadPoolExecutor(20)


def call(request: bytes) -> bytes:
    with socket.create_connection(('127.0.0.1', UPSTREAM)) as upstream:
        upstream.sendall(request)
        return upstream.recv(999)


def serve(client: socket.socket) -> None:
    with client:
        while request := client.recv(999):
            time.sleep(random.random() / 50)
            client.sendall(POOL.submit(call, request).result() if MODE == 'pool' else call(request))


def accept(listener: socket.socket) -> None:
    while True:
        threading.Thread(target=serve, args=[listener.accept()[0]]).start()


async def call_async(request: bytes) -> bytes:
    reader, writer = await asyncio.open_connection('127.0.0.1', UPSTREAM)
    with contextlib.closing(writer):
        writer.write(request)
        return await reader.read(999)


async def serve_async(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer):
        while request := await reader.read(999):
            await asyncio.sleep(random.random() / 50)
            writer.write(await call_async(request))


async def main() -> None:
    listener = socket.create_server(('127.0.0.1', PORT))
    if MODE == 'asyncio':
        await asyncio.start_server(serve_async, sock=listener)
    else:
        threading.Thread(target=accept, args=[listener]).start()
    while await call_async(TIMER):
        await asyncio.sleep(0.05)


asyncio.run(main())
