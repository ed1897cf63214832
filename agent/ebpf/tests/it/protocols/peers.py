"""Usage: peers.py PEER [PORT [TRACEPARENT]]. A client makes one request, prints a line, and makes the others after a line of input."""

import contextlib
import socket
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

ADDRESS = f"127.0.0.1:{sys.argv[2]}" if len(sys.argv) > 2 else ""


def pause(line: object = "") -> None:
    print(line, flush=True)
    input()


def pipeline() -> None:
    def get(path: str) -> bytes:
        return f"GET /{path} HTTP/1.1\r\nHost: test\r\nCookie: secret\r\n\r\n".encode()

    def receive(responses: int) -> None:
        for _ in range(responses):
            headers = b"".join(iter(reader.readline, b"\r\n"))
            reader.read(int(headers.split(b"Content-Length:")[1].split()[0]))

    client = socket.create_connection(("127.0.0.1", int(sys.argv[2])))
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    reader = client.makefile("rb")
    client.sendall(get("users/0"))
    receive(1)
    pause()
    for byte in get("users/1"):
        client.send(bytes([byte]))
        time.sleep(0.001)
    receive(1)
    client.sendmsg([get("users/2")[:9], get("users/2")[9:]])
    receive(1)
    client.sendall((get("users/3") + get("missing")) * 100 + get("large") + get("fail"))
    receive(202)
    # One write, longer than the probes copy.
    client.sendall(b"POST /users/4 HTTP/1.1\r\nHost: test\r\nContent-Length: 1200000\r\n\r\n" + b"secret" * 200_000 + get("users/5"))
    receive(2)


def grpc_server() -> None:
    import grpc

    def fail(request: bytes, context: Any) -> None:
        context.abort(grpc.StatusCode[request.decode()], "secret")

    methods = {
        "Echo": grpc.unary_unary_rpc_method_handler(lambda request, _: request),
        "Fail": grpc.unary_unary_rpc_method_handler(fail),
        "Hang": grpc.unary_unary_rpc_method_handler(lambda *_: time.sleep(600)),
        "Chat": grpc.stream_stream_rpc_method_handler(lambda requests, _: requests),
    }
    server = grpc.server(ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("shop.Cart", methods)])
    server.add_insecure_port(ADDRESS)
    server.start()
    server.wait_for_termination()


def grpc_client() -> None:
    import grpc

    channel = grpc.insecure_channel(ADDRESS, [("grpc.enable_http_proxy", 0)])
    echo = channel.unary_unary("/shop.Cart/Echo")
    echo(b"secret")
    pause()
    for _ in range(10):
        echo(b"secret", metadata=[("traceparent", sys.argv[3]), ("authorization", "secret")])
    for call in [echo.future(b"secret") for _ in range(10)]:
        call.result()
    for method, request in [("Fail", b"NOT_FOUND"), ("Fail", b"INTERNAL")] * 2 + [("Missing", b"")]:
        with contextlib.suppress(grpc.RpcError):
            channel.unary_unary(f"/shop.Cart/{method}")(request)
    assert len(list(channel.stream_stream("/shop.Cart/Chat")(iter([b"secret"] * 5)))) == 5
    # Its four copies fit in the quarter of the ring buffer in which nothing is cut.
    echo(b"secret" * 60_000)


def grpc_bulk_client() -> None:
    import grpc

    grpc.insecure_channel(ADDRESS, [("grpc.enable_http_proxy", 0)]).unary_unary("/shop.Cart/Echo")(b"secret" * 200_000)


def kafka_broker() -> None:
    from confluent_kafka import Producer

    owner = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    pause(owner.list_topics(timeout=60).brokers[1].port)


def kafka_client() -> None:
    from confluent_kafka import Consumer, Producer, TopicPartition

    def produce(producer: Any, topic: str, count: int, value: bytes = b"secret", **options: Any) -> None:
        for _ in range(count):
            producer.produce(topic, value, partition=0, **options)
            assert producer.flush(60) == 0

    common: dict[str, Any] = {"bootstrap.servers": ADDRESS, "log_level": 0}
    older = Producer(common)
    produce(older, "orders", 1)
    pause()
    produce(older, "orders", 10, headers={"traceparent": sys.argv[3]})
    produce(older, "orders", 1, b"secret" * 100_000)
    unacknowledged = Producer(common | {"acks": 0})
    produce(unacknowledged, "clicks", 5)
    consumer = Consumer(common | {"group.id": "shop", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50})
    consumer.assign([TopicPartition("orders", 0, 999)])
    assert len(consumer.consume(12, 60)) == 12
    consumer.commit(asynchronous=False)
    consumer.close()


PEERS: dict[str, Callable[[], None]] = {
    "pipeline": pipeline,
    "grpc-server": grpc_server,
    "grpc-client": grpc_client,
    "grpc-bulk-client": grpc_bulk_client,
    "kafka-broker": kafka_broker,
    "kafka-client": kafka_client,
}
PEERS[sys.argv[1]]()
