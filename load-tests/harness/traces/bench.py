"""The steps of `compare --only traces` one by one, also for a running server; see load-tests/README.md. Needs Linux and libzstd.

Each command prints JSON lines. `query` and `run` exit with 1 on a wrong answer.
"""
import argparse
import ctypes
import ctypes.util
import math
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

from harness.compare import runner, servers, signals
from harness.compare.report import BUILD, CPU, MEMORY, STORED
from harness.programs import report
from harness.traces import dataset, otlp, queries


def generate(args: argparse.Namespace) -> None:
    """Write seeded OTLP requests and the right answers of the queries."""
    end = args.end or int(time.time()) // 60 * 60 - 1800
    report(**dataset.generate(args.data, args.spans, args.seed, end))


def calibrate(args: argparse.Namespace) -> float:
    """Measure the unit Z: the CPU seconds to compress each body with zstd level 3, as the best of three rounds."""
    zstd, size_t = ctypes.CDLL(ctypes.util.find_library('zstd') or 'libzstd.so.1'), ctypes.c_size_t
    zstd.ZSTD_compress.argtypes, zstd.ZSTD_compress.restype = [ctypes.c_char_p, size_t, ctypes.c_char_p, size_t, ctypes.c_int], size_t
    out, rounds = ctypes.create_string_buffer(1 << 24), []
    for _ in range(3):
        seconds, size = 0.0, 0
        for body in dataset.bodies(args.data):
            before = time.process_time()
            size += zstd.ZSTD_compress(out, len(out), body, len(body), 3)
            seconds += time.process_time() - before
        rounds.append(seconds)
    report(zstd3_cpu_s=min(rounds), zstd3_bytes=size, zstd_version=zstd.ZSTD_versionNumber())
    return min(rounds)


def load(args: argparse.Namespace, server: servers.Server, flush: Callable[[], object]) -> None:
    unit, spans = calibrate(args), dataset.read_facts(args.data)['spans']
    requests = signals.dealt((('/otlp/v1/traces', body) for body in dataset.bodies(args.data)), args.connections)
    work = runner.Work(requests, signals.PROTOBUF, {}, requests_per_second=args.rate / otlp.SPANS_PER_BODY or math.inf)
    ingestion = runner.Ingestion(server, work)
    ingestion.send()
    ingestion.store(flush, lambda: time.sleep(args.settle))
    cost = ingestion.figures
    report(spans=spans, retries=cost[runner.RETRIES], push_wall_s=cost[runner.SECONDS], push_cpu_s=cost[runner.SENDING], cpu_s=cost[CPU],
           cpu_over_zstd3=cost[CPU] / unit, peak_rss_mb=int(cost[MEMORY]), disk_bytes=round(cost[STORED] * 1e6), bytes_per_span=cost[STORED] * 1e6 / spans)


def ask(args: argparse.Namespace, server: servers.Server) -> None:
    unit, wrong = calibrate(args), 0
    for name, one in signals.generated_traces(args.data).queries.items():
        if one.ask(server) is None:
            report(query=name, unsupported=True)
            continue
        times = runner.in_turns({BUILD: server}, one, args.repeats)[BUILD]
        got = [one.ask(server) for _ in range(len(dataset.read_facts(args.data)['ids']) if name == 'trace by id' else 1)]
        is_right = all(count == one.expected for count in got)
        wrong += not is_right
        report(query=name, **times._asdict(), cpu_percent_of_zstd3=times.cpu_ms / 10 / unit, right=is_right, got=min(got), expected=one.expected)
    report(wrong_answers=wrong, peak_rss_mb=int(server.peak_mib()))
    sys.exit(wrong > 0)


def ingest(args: argparse.Namespace) -> None:
    """Send the requests to a running server."""
    url = urlsplit(args.otlp_url)
    origin = f'{url.scheme}://{url.netloc}'
    server = servers.Server([args.pid], origin, '', args.disk, [], write_path=args.otlp_url.removeprefix(origin), is_foreign=True)
    load(args, server, lambda: subprocess.run(args.flush_cmd or 'true', shell=True, check=True))


def query(args: argparse.Namespace) -> None:
    """Query a running server and check its answers."""
    ask(args, servers.Server([args.pid], '', args.url, None, [], is_victoria=args.api == 'victoriatraces', tempo_prefix=''))


def run(args: argparse.Namespace) -> None:
    """Start Sextant, ingest, query and stop it."""
    with servers.sextant(args.sextant) as server:
        load(args, server, server.flush)
        ask(args, server)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True, metavar='COMMAND')
    option: dict[object, Callable[..., object]] = {}
    for action in generate, calibrate, ingest, query, run:
        command = commands.add_parser(action.__name__, help=action.__doc__, description=action.__doc__)
        command.set_defaults(action=action)
        command.add_argument('data', type=Path, help='the directory of bodies.bin and facts.json')
        option[action] = command.add_argument
    option[generate]('--spans', type=int, default=1_000_000)
    option[generate]('--seed', type=int, default=1)
    option[generate]('--end', type=int, help='Unix seconds (default: 30 minutes ago); the same seed and end give the same bytes')
    option[ingest]('--pid', type=int, required=True)
    option[ingest]('--otlp-url', required=True, help='such as http://127.0.0.1:4318/v1/traces')
    option[ingest]('--disk', type=Path, required=True, help='the directory whose files count as stored')
    option[ingest]('--flush-cmd', help='a shell command to run after the last request')
    option[query]('--pid', type=int, required=True)
    option[query]('--url', required=True, help='such as http://127.0.0.1:9009/tempo')
    option[query]('--api', choices=queries.APIS, default='tempo')
    option[run]('--sextant', type=Path, required=True, metavar='BINARY')
    for action in ingest, run:
        option[action]('--settle', type=float, default=10, help='seconds to wait after the flush; their CPU time counts')
        option[action]('--rate', type=int, default=20000, help='spans per second; 0 for no limit')
        option[action]('--connections', type=int, default=2)
    for action in query, run:
        option[action]('--repeats', type=int, default=10, help='runs of each query; result caches must be off')
    args = parser.parse_args()
    args.action(args)


if __name__ == '__main__':
    main()
