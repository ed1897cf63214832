"""Usage: peers.py SCENARIO, in a new network namespace. Connections that succeed or fail in a particular way."""

import ctypes
import errno
import fcntl
import os
import socket
import struct
import subprocess
import sys
import time

SIOCSIFFLAGS = 0x8914
SO_ATTACH_FILTER = 26
SO_DETACH_FILTER = 27
REQUEST = b"GET /order HTTP/1.1\r\nHost: test\r\n\r\n"
RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"


def pause() -> None:
    print(flush=True)
    input()


def listen(host: str, port: int) -> socket.socket:
    return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)


def pair(host: str, port: int) -> tuple[socket.socket, socket.socket]:
    with listen(host, port) as listener:
        return socket.create_connection((host, port)), listener.accept()[0]


def deafen(sock: socket.socket) -> socket.socket:
    """Drops all packets for the socket."""
    program = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(program)))
    return sock


def fail(host: str, port: int, code: int | None, timeout: float | None = None) -> None:
    try:
        socket.create_connection((host, port), timeout)
    except OSError as error:
        if error.errno != code:
            raise
    else:
        sys.exit(f"connected to {host}")


def begin(host: str, port: int) -> socket.socket:
    sock = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    sock.setblocking(False)
    assert sock.connect_ex((host, port)) == errno.EINPROGRESS
    return sock


def send(sender: socket.socket, receiver: socket.socket, data: bytes) -> None:
    sender.sendall(data)
    assert receiver.recv(len(data), socket.MSG_WAITALL) == data


def abort(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()


def resolve(name: bytes, address: str) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as server, socket.socket(type=socket.SOCK_DGRAM) as client:
        server.bind(("127.0.0.1", 53))
        client.connect(("127.0.0.1", 53))
        question = name + struct.pack("!BHH", 0, 1, 1)
        client.send(struct.pack("!6H", 7, 0x100, 1, 0, 0, 0) + question)
        answer = struct.pack("!HHHIH", 0xC00C, 1, 1, 60, 4) + socket.inet_aton(address)
        server.sendto(struct.pack("!6H", 7, 0x8180, 1, 1, 0, 0) + question + answer, server.recvfrom(512)[1])
        client.recv(512)


def failures() -> None:
    client, server = pair("127.0.0.1", 80)
    send(client, server, REQUEST)
    fail("127.0.0.2", 81, errno.ECONNREFUSED)
    fail("192.0.2.1", 81, errno.ENETUNREACH)
    with deafen(listen("127.0.0.3", 81)):
        fail("127.0.0.3", 81, None, timeout=0.05)
    send(server, client, RESPONSE)
    # Another server on the same port is no fallback.
    pair("127.0.0.1", 81)
    fail("::1", 82, errno.ECONNREFUSED)
    # As kube-proxy does for a Service without endpoints.
    subprocess.run(["iptables", "-w", "-A", "OUTPUT", "-p", "tcp", "-d", "127.0.0.7", "-j", "REJECT"], check=True)
    fail("127.0.0.7", 85, errno.ECONNREFUSED, timeout=10)
    resolve(b"\x03pay\x04test", "127.0.0.4")
    fail("127.0.0.4", 83, errno.ECONNREFUSED)
    with deafen(listen("127.0.0.5", 84)), socket.socket() as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1)
        assert sock.connect_ex(("127.0.0.5", 84)) == errno.ETIMEDOUT


def fallbacks() -> None:
    fail("::1", 90, errno.ECONNREFUSED)
    pair("127.0.0.1", 90)
    with deafen(listen("::1", 90)), begin("::1", 90):
        time.sleep(0.05)
        pair("127.0.0.1", 90)


def waits() -> None:
    client, server = pair("127.0.0.1", 91)
    send(client, server, REQUEST)
    with deafen(listen("127.0.0.6", 91)), begin("127.0.0.6", 91):
        pause()
    send(server, client, RESPONSE)


def outage() -> None:
    command = [sys.executable, __file__, "reject"]
    with subprocess.Popen(command, env={**os.environ, "OTEL_SERVICE_NAME": "store"}, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as store:
        assert store.stdout and store.stdout.readline()
        with socket.create_connection(("127.0.0.1", 92)):
            pause()
            store.communicate(b"\n")
    fail("127.0.0.1", 92, errno.ECONNREFUSED)


def reject() -> None:
    with socket.create_server(("::", 92), family=socket.AF_INET6, dualstack_ipv6=True) as listener:
        pause()
        abort(listener.accept()[0])


def short() -> None:
    for host in ["127.0.0.1", "::1"]:
        for ending in ["client", "server", "reset"]:
            client, server = pair(host, 93)
            send(client, server, b"\xff" * 1000)
            send(server, client, b"\xff" * 30)
            if ending == "reset":
                abort(client)
            (server if ending == "server" else client).close()


def serve_after(child: int, listener: socket.socket) -> None:
    os.waitpid(child, 0)
    with socket.create_connection(listener.getsockname()) as client, listener.accept()[0] as server:
        send(client, server, REQUEST)
        # The agent learns of the connection after its first bytes, and before its first response.
        time.sleep(0.3)
        send(server, client, RESPONSE)


def forks() -> None:
    with listen("127.0.0.1", 95) as listener:
        if (child := os.fork()) == 0:
            time.sleep(0.6)
            os._exit(0)
        serve_after(child, listener)


def leaks() -> None:
    with listen("127.0.0.1", 96) as listener:
        listener.set_inheritable(True)
        serve_after(os.posix_spawnp("sleep", ["sleep", "0.6"], os.environ), listener)


def old() -> None:
    client, server = pair("::1", 94)
    send(client, server, b"\xff" * 777)
    pause()
    send(client, server, b"\xff" * 5000)
    deafen(client)
    server.sendall(b"\xff" * 60)
    time.sleep(0.05)
    client.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)
    assert len(client.recv(100)) == 60
    pause()


with socket.socket() as control:
    fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", 1))
globals()[sys.argv[1]]()
