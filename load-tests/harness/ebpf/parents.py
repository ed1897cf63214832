"""Counts true, missing and wrong parents; see load-tests/README.md. Needs root, go, nginx and node."""
import argparse
import contextlib
import http.client
import json
import os
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import launch, programs
from harness.programs import is_listening, report, wait_for

SERVERS = Path(__file__).parent / 'servers'
# The agent replaces numbers in a path, but keeps words.
DIGITS = ['zero', 'one', 'two', 'three', 'four', 'five', 'six', 'seven', 'eight', 'nine']
NGINX = '''daemon off; master_process off; pid pid; events {{}}
http {{
    access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
    limit_req_zone $server_port zone=all:1m rate=500r/s;
    server {{ listen 127.0.0.1:{port}; location / {{ {limit} proxy_pass http://127.0.0.1:{upstream}; }} }}
}}'''
Span = dict[str, str]


def command(server: str, directory: Path, port: int, upstream: int) -> list[object]:
    if server.startswith('nginx'):
        limit = 'limit_req zone=all burst=1000;' if server == 'nginx-delayed' else ''
        (directory / server).write_text(NGINX.format(port=port, upstream=upstream, limit=limit))
        return ['nginx', '-e', 'stderr', '-p', directory, '-c', server]
    if server.startswith('go'):
        return [directory / 'relay', port, upstream, server]
    if server == 'node':
        return ['node', SERVERS / 'relay.mjs', port, upstream]
    return [sys.executable, SERVERS / 'relay.py', server, port, upstream]


def send(port: int, ids: range) -> None:
    with contextlib.closing(http.client.HTTPConnection('127.0.0.1', port)) as connection:
        for number in ids:
            connection.request('GET', ''.join(f'/{DIGITS[int(digit)]}' for digit in str(number)))
            connection.getresponse().read()


def stored(url: str) -> list[Span]:
    sql = "select node, kind, trace_id, span_id, parent_span_id, attributes['url.path'] as path from spans"
    with urllib.request.urlopen(f'{url}/api/v1/sql?{urllib.parse.urlencode({"q": sql})}', timeout=120) as response:
        return list(json.load(response))


def judge(spans: list[Span], child: tuple[str, str], parent: tuple[str, str]) -> dict[str, int]:
    """Spans are selected by node and kind. A timer's call counts only if it has a parent."""
    truth = {span['path']: (span['trace_id'], span['span_id']) for span in spans if (span['node'], span['kind']) == parent}
    counts = Counter(true=0, missing=0, wrong=0)
    for span in (span for span in spans if (span['node'], span['kind']) == child):
        if not span.get('parent_span_id'):
            counts['missing'] += span['path'] != '/timer'
        elif span['path'] != '/timer' or span['kind'] == 'client':
            counts['true' if truth.get(span['path']) == (span['trace_id'], span['parent_span_id']) else 'wrong'] += 1
    return counts


def measure(server: str, directory: Path, args: argparse.Namespace) -> None:
    port, upstream = (int(address.rpartition(':')[2]) for address in launch.free_addresses(2))
    with launch.start(args.sextant) as backend, contextlib.ExitStack() as stack:
        def start(node: str, words: list[object], port: int) -> None:
            pid = stack.enter_context(programs.running(*words)).pid
            wait_for(node, 1, lambda: is_listening(port))
            flags = ['--agent.ebpf.tracing', f'--agent.ebpf.pids={pid}', f'--agent.node-name={node}', '--agent.host-metrics=false']
            stack.enter_context(programs.agent(args.agent, directory / f'{server}-{node}', backend.url, *flags))

        def traced_nodes() -> int:
            urllib.request.urlopen(f'http://127.0.0.1:{port}/ready', timeout=10).close()
            return len({span['node'] for span in stored(backend.url)})

        start('back', [directory / 'relay', upstream], upstream)
        start('front', command(server, directory, port, upstream), port)
        wait_for('agents', 2, traced_nodes)
        with ThreadPoolExecutor(args.concurrency) as pool:
            list(pool.map(lambda first: send(port, range(first, args.requests, args.concurrency)), range(args.concurrency)))
        wait_for('spans', 3 * args.requests, lambda: sum(span['path'] not in ('/timer', '/ready') for span in stored(backend.url)))
        spans = [span for span in stored(backend.url) if span['path'] != '/ready']
        report(server=server, within=judge(spans, ('front', 'client'), ('front', 'server')), between=judge(spans, ('back', 'server'), ('front', 'client')))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--sextant', type=Path, required=True)
    parser.add_argument('--agent', type=Path, required=True)
    parser.add_argument('--requests', type=int, default=3000, help='at most 9,000 fit the burst of the span rate limit')
    parser.add_argument('--concurrency', type=int, default=50)
    parser.add_argument('servers', nargs='*', default=['threads', 'go', 'go-spawn', 'go-pool', 'nginx', 'nginx-delayed', 'pool', 'asyncio', 'node'])
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix='sextant-parents-') as directory:
        build = ['go', 'build', '-ldflags=-s -w', '-o', directory, str(SERVERS / 'relay.go')]
        subprocess.run(build, env={**os.environ, 'CGO_ENABLED': '0', 'GOTOOLCHAIN': 'local'}, check=True)
        for server in args.servers:
            measure(server, Path(directory), args)


if __name__ == '__main__':
    main()
