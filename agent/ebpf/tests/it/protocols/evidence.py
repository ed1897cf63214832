"""Usage: evidence.py PEER PORT [ARGUMENT...]. Servers with known behaviour, and clients that print what they have measured."""

import contextlib
import http.client
import http.server
import os
import socket
import ssl
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

PORT = int(sys.argv[2])
LOCAL = "127.0.0.1"
WORK_SECONDS = 0.05


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        time.sleep(WORK_SECONDS if self.path in ("/work", "/fail") else 0)
        self.send_response_only(429 if self.path == "/fail" else 200)
        self.send_header(*(("Content-Type", "text/event-stream") if self.path == "/events" else ("Content-Length", "0")))
        self.end_headers()
        if self.path == "/events":
            time.sleep(1)
            self.wfile.write(b"data: secret\n\n")
            self.close_connection = True


def get(connection: http.client.HTTPConnection, *paths: str, **headers: str) -> float:
    """Returns the seconds from each request to its response, in total."""
    connection.connect()
    start = time.monotonic()
    for path in paths:
        connection.request("GET", path, headers=headers)
        connection.getresponse().read()
    seconds = time.monotonic() - start
    connection.close()
    return seconds


def http_server() -> None:
    """It has one thread."""
    http.server.HTTPServer.request_queue_size = 64
    http.server.HTTPServer((LOCAL, PORT), Handler).serve_forever()


def http_clients() -> None:
    with ThreadPoolExecutor(20) as pool:
        print(sum(pool.map(lambda path: get(http.client.HTTPConnection(LOCAL, PORT), path), sys.stdin.read().split())))


def slow_handshake() -> None:
    """Takes a certificate. Each line of input causes two connections that wait 0.4 s to be accepted. The second then rests before its requests."""
    pem, listener = sys.argv[3], http.server.HTTPServer((LOCAL, PORT), Handler)
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.create_default_context(cafile=pem)
    server.load_cert_chain(pem)
    listener.socket, client.check_hostname = server.wrap_socket(listener.socket, server_side=True), False
    print(flush=True)
    for _ in sys.stdin:
        for path, rest in (("/first", 0), ("/rested", 1.5)):
            connection = http.client.HTTPSConnection(LOCAL, PORT, context=client)
            threading.Timer(0.4, listener.handle_request).start()
            connection.connect()
            time.sleep(rest)
            for target in (path, "/second"):
                connection.request("GET", target)
                connection.getresponse().read()
            connection.close()
        print(flush=True)


def pods() -> None:
    """Takes a certificate, and the cgroup.procs of the client and the server. Each line of input causes 18 requests, of which 6 fail."""
    pem, client, server = sys.argv[3:]
    listener = http.server.HTTPServer(("192.0.2.2", PORT), Handler, bind_and_activate=False)
    listener.socket.bind(listener.server_address)
    listener.server_activate()
    if (pid := os.fork()) == 0:
        Path(server).write_text("0")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pem)
        listener.socket = context.wrap_socket(listener.socket, server_side=True)
        listener.timeout, parent = 0.2, os.getppid()
        while os.getppid() == parent:
            listener.handle_request()
        os._exit(0)
    Path(client).write_text("0")
    while str(pid) not in Path(server).read_text():
        time.sleep(0.01)
    os.close(listener.socket.detach())
    print(flush=True)
    for _ in sys.stdin:
        seconds = 0.0
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            context = ssl.create_default_context(cafile=pem)
            context.check_hostname, context.maximum_version = False, version
            for headers in ({}, *({"traceparent": f"00-{1:032}-{2:016}-{flags}"} for flags in ("01", "00"))):
                connection = http.client.HTTPSConnection("192.0.2.2", PORT, source_address=("192.0.2.1", 0), context=context)
                seconds += get(connection, "/work", "/fail", "/work", **headers)
        print(seconds, flush=True)


def unknown_protocol() -> None:
    """A long connection and five short ones, with 45 exchanges."""
    with socket.create_server((LOCAL, PORT)) as listener:
        for exchanges in [40] + [1] * 5:
            with socket.create_connection((LOCAL, PORT)) as client, listener.accept()[0] as server:
                for _ in range(exchanges):
                    client.sendall(b"~what is the secret?\n")
                    server.recv(99)
                    time.sleep(0.01)
                    server.sendall(b"~it is a secret\n")
                    client.recv(99)


def quick_burst() -> None:
    """Records like those of HTTP/2 in TLS: 20 calls in turns, 12 at once, and then a call for each of 100 responses."""
    with socket.create_server((LOCAL, PORT)) as listener, socket.create_connection((LOCAL, PORT)) as client, listener.accept()[0] as server:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        hellos, pings = [(client, 22, 200), (server, 22, 200)], [(server, 23, 34), (client, 23, 34)]
        call, burst = [(client, 23, 150), (server, 23, 200)], [(client, 23, size) for size in range(100, 112)]
        for sender, kind, size in hellos + pings + call * 20 + burst + call * 100:
            sender.sendall(bytes([kind, 3, 3, 0, size]) + bytes(size))
            (server if sender is client else client).recv(999)


def grpc_calls() -> None:
    """Makes the calls that each line names, and prints their statuses. With a certificate, it uses gRPC's own TLS library."""
    import grpc

    address, options = f"{LOCAL}:{PORT}", [("grpc.enable_http_proxy", 0)]
    roots = [grpc.ssl_channel_credentials(Path(pem).read_bytes()) for pem in sys.argv[3:]]
    channel = grpc.secure_channel(address, roots[0], options) if roots else grpc.insecure_channel(address, options)

    def call(method: str) -> str:
        if method == "Chat":
            responses = channel.stream_stream("/shop.Cart/Chat")(iter([b"secret"] * 3))
            list(responses)
            return str(responses.code().name)
        return str(channel.unary_unary(f"/shop.Cart/{method}").future(b"INTERNAL", timeout=1 if method == "Hang" else None).code().name)

    for line in sys.stdin:
        print(*map(call, line.split()), flush=True)


def grpc_channel() -> None:
    """Takes a certificate and a number of threads, which each make 30 calls on one channel."""
    import grpc

    def work(request: bytes, _context: object) -> bytes:
        time.sleep(WORK_SECONDS)
        return request

    address, pem, threads = f"{LOCAL}:{PORT}", Path(sys.argv[3]).read_bytes(), int(sys.argv[4])
    handler = grpc.method_handlers_generic_handler("shop.Cart", {"Work": grpc.unary_unary_rpc_method_handler(work)})
    server = grpc.server(ThreadPoolExecutor(threads), [handler])
    server.add_secure_port(address, grpc.ssl_server_credentials([(pem, pem)]))
    server.start()
    with grpc.secure_channel(address, grpc.ssl_channel_credentials(pem), [("grpc.enable_http_proxy", 0)]) as channel, ThreadPoolExecutor(threads) as pool:
        list(pool.map(channel.unary_unary("/shop.Cart/Work"), [b"secret" * 9] * 30 * threads))
    server.stop(None)


def grpc_large_response() -> None:
    """One call, whose response has 3 MB in frames of the given size, and the status in the same write."""

    def frame(kind: int, flags: int, payload: bytes) -> bytes:
        return len(payload).to_bytes(3, "big") + bytes([kind, flags, 0, 0, 0, 1]) + payload

    def field(name: bytes, value: bytes) -> bytes:
        return bytes([0, len(name), *name, len(value), *value])

    content, message = field(b"content-type", b"application/grpc"), b"secret" * 500_000
    request = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(1, 5, field(b":method", b"POST") + field(b":path", b"/shop.Cart/Get") + content)
    headers = frame(1, 4, field(b":status", b"200") + content)
    body, size = len(message).to_bytes(5, "big") + message, int(sys.argv[3])
    rest = b"".join(frame(0, 0, body[at:at + size]) for at in range(0, len(body), size)) + frame(1, 5, field(b"grpc-status", b"0"))
    with socket.create_server((LOCAL, PORT)) as listener, socket.create_connection((LOCAL, PORT)) as client:
        client.sendall(request)
        with listener.accept()[0] as server, ThreadPoolExecutor() as pool:
            server.recv(len(request), socket.MSG_WAITALL)
            for part in headers, rest:
                pool.submit(server.sendall, part)
                assert client.recv(len(part), socket.MSG_WAITALL) == part


def prepared() -> None:
    """Executes one prepared statement for each line. A line with a table first redefines it."""
    import psycopg

    connection = psycopg.pq.PGconn.connect(sys.argv[3].encode())
    for line in sys.stdin:
        if line.strip():
            connection.exec_(b"DEALLOCATE ALL")
            connection.prepare(b"s", f"SELECT 'secret' FROM {line}".encode())
        print(connection.exec_prepared(b"s", []).status, flush=True)


def redis_client() -> None:
    import redis

    for _ in range(3):
        with redis.Redis(LOCAL, PORT) as client:
            client.get("secret")
            client.blpop(["secret"], 0.2)


def mongodb_client() -> None:
    import pymongo

    older: Any = pymongo.MongoClient(LOCAL, PORT)
    older.shop.create_collection("log", capped=True, size=4096).insert_one({})
    print(flush=True)
    input()
    newer: Any = pymongo.MongoClient(LOCAL, PORT)
    for db in (older.shop, newer.shop):
        db.carts.insert_many([{"_id": n, "secret": "secret" * 1000} for n in range(150)])
        assert len(list(db.carts.find({"secret": {"$ne": "secret"}}))) == 150
        with contextlib.suppress(pymongo.errors.DuplicateKeyError):
            db.carts.insert_one({"_id": 1})
        with contextlib.suppress(pymongo.errors.OperationFailure):
            db.carts.find_one({"$secret": 1})
        db.carts.delete_many({})
    tail = newer.shop.log.find(cursor_type=pymongo.CursorType.TAILABLE_AWAIT)
    assert len(list(tail)) == 1
    tail.close()
    compressed: Any = pymongo.MongoClient(LOCAL, PORT, compressors="zlib")
    for _ in range(7):
        compressed.shop.carts.find_one()


globals()[sys.argv[1]]()
