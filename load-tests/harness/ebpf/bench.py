"""The eBPF benchmark; see load-tests/README.md. Needs root.

Each command prints JSON lines, and exits with 1 if a request is missing or doubled.
"""
import argparse
import contextlib
import socket
import ssl
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from harness import launch, programs
from harness.agent.profiler import bpf_total, profile
from harness.programs import cpu_seconds, peak_mib, query, report, wait_for

CONNECTIONS = 20
SLICES = 5
# The load of `redis-benchmark`, for each of --seconds.
FLAT_OUT_COMMANDS = 50_000
NGINX = '''daemon off; master_process off; pid {directory}/pid; events {{}}
http {{
    access_log off; keepalive_requests 1000000000; keepalive_timeout 1h;
    client_body_temp_path {directory}; proxy_temp_path {directory}; fastcgi_temp_path {directory};
    uwsgi_temp_path {directory}; scgi_temp_path {directory};
    server {{ listen {address} {tls}; ssl_certificate {directory}/tls.pem; ssl_certificate_key {directory}/tls.pem; return 200 ok; }}
}}'''
REQUEST = b'GET /users/%d/cart?page=2 HTTP/1.1\r\nHost: shop\r\nUser-Agent: bench\r\nAccept: */*\r\n\r\n'
NODE = '''const pem = fs.readFileSync(process.argv[1]);
https.createServer({key: pem, cert: pem, keepAliveTimeout: 0}, (_, response) => response.end('ok')).listen(process.argv[2], '127.0.0.1')'''
FASTAPI = '''import sys, fastapi, uvicorn
async def cart(user: int): return fastapi.Response('ok')
(app := fastapi.FastAPI()).add_api_route('/users/{user}/cart', cart)
uvicorn.run(app, port=int(sys.argv[2]), ssl_certfile=sys.argv[1], log_level='error', timeout_keep_alive=3600)'''
# The share of --rate that each server gets.
SERVERS = {'redis': 1, 'redis-benchmark': 1, 'nginx': 1, 'nginx-tls': 1, 'node-tls': 0.5, 'fastapi-tls': 0.1}


def command(server: str, directory: Path, port: int) -> list[object]:
    if server.startswith('redis'):
        return ['redis-server', '--bind', '127.0.0.1', '--port', port, '--save', '', '--dir', directory]
    if server == 'node-tls':
        return ['node', '-e', NODE, directory / 'tls.pem', port]
    if server == 'fastapi-tls':
        return ['python-with-servers', '-c', FASTAPI, directory / 'tls.pem', port]
    (config := directory / 'nginx.conf').write_text(NGINX.format(directory=directory, address=f'127.0.0.1:{port}', tls='ssl' * (server == 'nginx-tls')))
    return ['nginx', '-e', 'stderr', '-c', config]


def send(server: str, sockets: list[socket.socket], rate: float, seconds: float) -> int:
    """Sends a request on each connection at a time, unless `redis-benchmark` makes the load. Returns their number."""
    if server == 'redis-benchmark':
        count = int(FLAT_OUT_COMMANDS * seconds)
        flags = f'-h 127.0.0.1 -p {sockets[0].getpeername()[1]} -c {CONNECTIONS} -n {count} -t get -q'
        subprocess.run([server, *flags.split()], check=True, capture_output=True)
        return count
    request, end = (b'*2\r\n$3\r\nGET\r\n$8\r\n%08d\r\n', b'$-1\r\n') if server == 'redis' else (REQUEST, b'ok')
    start, rounds = time.monotonic(), int(rate * seconds / len(sockets))
    for number in range(rounds):
        time.sleep(max(0, start + number * len(sockets) / rate - time.monotonic()))
        for sock in sockets:
            sock.sendall(request % number)
        for sock in sockets:
            # The body may follow the headers.
            if not any(sock.recv(4096).endswith(end) for _ in range(2)):
                raise SystemExit(f'{server} sent a wrong response')
    return rounds * len(sockets)


def trace(args: argparse.Namespace, directory: Path, url: str) -> dict[str, float]:
    """Measure the agent while it traces and profiles a server, and what that costs the server."""
    port, pem = int(launch.free_addresses(1)[0].partition(':')[2]), directory / 'tls.pem'
    new = ['openssl', 'req', '-x509', '-nodes', '-newkey', 'rsa:2048', '-subj', '/CN=shop', '-keyout', '-']
    pem.write_bytes(subprocess.run(new, check=True, capture_output=True).stdout)
    with programs.running(*command(args.server, directory, port)) as server, contextlib.ExitStack() as stack:
        wait_for(args.server, 1, lambda: programs.is_listening(port))
        sockets = [socket.create_connection(('127.0.0.1', port)) for _ in range(CONNECTIONS)]
        if args.server.endswith('-tls'):
            sockets = [ssl.create_default_context(cafile=pem).wrap_socket(sock, server_hostname='shop') for sock in sockets]

        def measure() -> tuple[int, float, float]:
            """The requests, their wall time, and the server's median CPU time for each in microseconds."""
            start, requests, costs = time.monotonic(), 0, []
            for _ in range(SLICES):
                before = cpu_seconds(server.pid)
                sent = send(args.server, sockets, args.rate * SERVERS[args.server], args.seconds / SLICES)
                requests += sent
                costs.append((cpu_seconds(server.pid) - before) * 1e6 / sent)
            return requests, time.monotonic() - start, statistics.median(costs)

        def counted() -> int:
            return int(query(url, 'sum(traces_spanmetrics_calls_total{span_name=~"GET.*"})'))

        if args.server == 'node-tls':
            # The compiler warms up.
            measure()
        _, _, alone_us = measure()
        flags = ['--agent.host-metrics=false', '--agent.ebpf.tracing', '--agent.ebpf.profiling', f'--agent.ebpf.pids={server.pid}',
                 f'--agent.ebpf.spans-per-second={args.spans}', '--agent.host-interval=2s', '--agent.ebpf.metrics-interval=2s']
        agent = stack.enter_context(programs.agent(args.agent, directory, url, *flags))
        wait_for('attached tracers', 1, lambda: query(url, 'sextant_agent_ebpf_tracing_up'))
        before = cpu_seconds(agent)
        requests, seconds, traced_us = measure()
        used = cpu_seconds(agent) - before
        if args.server == 'redis-benchmark':
            # An agent may fall behind this load, which `counted_percent` shows.
            time.sleep(8)
        else:
            wait_for('requests', requests, counted)
        figures = {'requests_per_s': requests / seconds, 'counted_percent': counted() * 100 / requests,
                   'spans': query(url, 'sextant_agent_ebpf_tracing_spans_total'),
                   'agent_millicores': used * 1000 / seconds, 'millicores_per_10k_requests': used * 1e7 / requests,
                   'server_us_alone': alone_us, 'server_us_traced': traced_us, 'server_slowdown_percent': (traced_us / alone_us - 1) * 100,
                   'peak_rss_mib': peak_mib(agent), 'maps_mib': bpf_total(agent, 'memlock') / 2**20}
        report(agent=str(args.agent), server=args.server, **figures)
        return figures


@contextlib.contextmanager
def backend(binary: Path) -> Iterator[tuple[Path, str]]:
    """Yields a scratch directory and the URL of an empty backend."""
    with launch.start(binary) as server, tempfile.TemporaryDirectory(prefix='sextant-ebpf-') as directory:
        yield Path(directory), server.url


def cost(args: argparse.Namespace) -> None:
    """Compare what tracing adds to a request of each server with an earlier agent."""
    def run(agent: Path, server: str) -> dict[str, float]:
        with backend(args.sextant) as (directory, url):
            return trace(argparse.Namespace(agent=agent, server=server, seconds=args.seconds / 3, rate=args.rate, spans=args.spans), directory, url)

    for server in args.servers:
        baseline, now = run(args.baseline, server), run(args.agent, server)
        before_us, now_us = (each['server_us_traced'] - each['server_us_alone'] for each in (baseline, now))
        report(server=server, added_us=now_us, baseline_added_us=before_us, ratio=now_us / before_us,
               millicores_per_10k_requests=now['millicores_per_10k_requests'], agent_and_maps_mib=now['peak_rss_mib'] + now['maps_mib'])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('command', choices=['trace', 'profile', 'cost'])
    parser.add_argument('--sextant', type=Path, required=True)
    parser.add_argument('--agent', type=Path, required=True)
    parser.add_argument('--baseline', type=Path, help='the earlier agent, for cost')
    parser.add_argument('--seconds', type=int, default=30)
    parser.add_argument('--rate', type=int, default=10_000, help='requests per second')
    parser.add_argument('--spans', type=int, default=10_000, help='agent.ebpf.spans_per_second')
    parser.add_argument('--server', choices=SERVERS, default='nginx', help='for trace')
    parser.add_argument('--tls', action='store_const', dest='server', const='nginx-tls', help='the same as --server=nginx-tls')
    parser.add_argument('--servers', nargs='+', choices=SERVERS, default=list(SERVERS), help='for cost')
    args = parser.parse_args()
    if args.command != 'cost':
        with backend(args.sextant) as (directory, url):
            (trace if args.command == 'trace' else profile)(args, directory, url)
    elif args.baseline:
        cost(args)
    else:
        parser.error('cost needs --baseline')


if __name__ == '__main__':
    main()
