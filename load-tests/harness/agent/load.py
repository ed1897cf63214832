"""The load of one node: scrape targets, and pods that write logs as a container runtime does."""
import argparse
import contextlib
import functools
import gzip
import http.server
import json
import random
import threading
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

from harness import programs

RELABELLING = [{'source_labels': ['__name__', 'code'], 'regex': '.+_bytes;500', 'action': 'drop'},
               {'source_labels': ['handler'], 'regex': '/api/(v.)/.+', 'target_label': 'version'}, {'regex': 'method', 'action': 'labeldrop'}]
TICK_SECONDS = 0.1
ROTATE_BYTES = 10 << 20


def exposition(series: int, round_number: int, churn: float, is_openmetrics: bool) -> bytes:
    """Counters, gauges and histograms in families of 20 series. The share `churn` of the families has new series in each round."""
    rng, lines = random.Random(round_number), []
    for family in range(series // 20):
        kind = ('counter', 'gauge', 'histogram')[family % 3]
        name = f'shop_component{family}_' + {'counter': 'requests_total', 'gauge': 'queue_bytes', 'histogram': 'duration_seconds'}[kind]
        base = name.removesuffix('_total') if is_openmetrics else name
        lines += [f'# HELP {base} What component {family} of the shop has done.', f'# TYPE {base} {kind}']
        if kind == 'histogram':
            bounds = [f'{0.001 * 2 ** n:g}' for n in range(17)] + ['+Inf']
            lines += [f'{name}_bucket{{handler="/cart",le="{bound}"}} {n * 100 + round_number}' for n, bound in enumerate(bounds)]
            lines += [f'{name}_sum{{handler="/cart"}} {rng.random() * 1000}', f'{name}_count{{handler="/cart"}} {1700 + round_number}']
        else:
            lines += [f'{name}{{code="{200 + n % 4 * 100}",handler="/api/v1/item{n // 4}",method="GET"}} {rng.randrange(10 ** 7)}' for n in range(20)]
        if int((family + 1) * churn) > int(family * churn):
            lines[-20:] = [line.replace('{', f'{{batch="{round_number}",') for line in lines[-20:]]
    return '\n'.join([*lines, '# EOF\n' if is_openmetrics else '']).encode()


@contextlib.contextmanager
def exporter(args: argparse.Namespace) -> Iterator[str]:
    """Serves the same series on every path, and yields its address."""
    start, is_openmetrics = time.monotonic(), args.exporter == 'openmetrics'

    @functools.lru_cache(maxsize=2)
    def response(round_number: int, is_packed: bool) -> bytes:
        body = exposition(args.series, round_number, args.churn, is_openmetrics)
        return gzip.compress(body) if is_packed else body

    class Target(http.server.BaseHTTPRequestHandler):
        protocol_version = 'HTTP/1.1'

        def do_GET(self) -> None:
            is_packed = not args.plain and 'gzip' in self.headers.get('Accept-Encoding', '')
            body = response(int((time.monotonic() - start) / args.interval), is_packed)
            self.send_response(200)
            self.send_header('Content-Type', 'application/openmetrics-text; version=1.0.0' if is_openmetrics else 'text/plain; version=0.0.4')
            self.send_header('Content-Length', str(len(body)))
            if is_packed:
                self.send_header('Content-Encoding', 'gzip')
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 256

        def handle_error(self, request: object, client_address: object) -> None:
            """A scraper that is killed resets its connections."""

    with Server(('127.0.0.1', 0), Target) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f'127.0.0.1:{server.server_port}'
        finally:
            server.shutdown()


@contextlib.contextmanager
def targets(directory: Path, args: argparse.Namespace) -> Iterator[Path]:
    """Serves the targets, and yields their scrape configuration."""
    with programs.node_exporter() if args.exporter == 'node' else exporter(args) as address:
        groups = [{'targets': [address], 'labels': {'instance': f'10.244.0.{n}:8080', 'namespace': 'shop', 'pod': f'app-{n}'}} for n in range(args.targets)]
        job = {'job_name': 'load', 'static_configs': groups, 'metric_relabel_configs': RELABELLING if args.relabel else []}
        config = directory / 'scrape.yaml'
        config.write_text(json.dumps({'global': {'scrape_interval': f'{args.interval}s'}, 'scrape_configs': [job]}))
        yield config


class PodLogs:
    """Files in the CRI format, rotated as by the kubelet."""

    def __init__(self, directory: Path, pods: int) -> None:
        self.directory, self.written, self.rng = directory / 'pods', 0, random.Random(1)
        self.paths = [self.directory / f'shop_app-{n}_{uuid.UUID(int=n)}' / 'app' / '0.log' for n in range(pods)]
        for path in self.paths:
            path.parent.mkdir(parents=True)
            path.touch()

    def line(self) -> str:
        now, rng = time.time_ns(), self.rng
        stamp = time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(now // 10 ** 9))
        self.written += 1
        return (f'{stamp}.{now % 10 ** 9:09}Z stdout F level=info n={self.written} msg="request served" method=GET path=/api/v1/item/{rng.randrange(9999)} '
                f'status=200 duration={rng.random() * 90:.2f}ms trace_id={rng.getrandbits(128):032x}\n')

    def write(self, rate: int, seconds: float) -> None:
        """Spreads the lines evenly over the pods and the time. Each line is a write of its own."""
        start, before = time.monotonic(), self.written
        with contextlib.ExitStack() as stack:
            files = [stack.enter_context(path.open('ab', buffering=0)) for path in self.paths]
            while (elapsed := time.monotonic() - start) < seconds:
                while self.written - before < rate * elapsed:
                    pod = self.written % len(files)
                    files[pod].write(self.line().encode())
                    if files[pod].tell() > ROTATE_BYTES:
                        files[pod].close()
                        self.paths[pod].rename(f'{self.paths[pod]}.{time.strftime("%Y%m%d-%H%M%S")}')
                        files[pod] = stack.enter_context(self.paths[pod].open('ab', buffering=0))
                time.sleep(TICK_SECONDS)
