"""Runs the comparison on any servers and any shape of data; see load-tests/README.md.

Further flags go to `sextant-load-tests generate`, or for logs to `generate-logs`.
"""
import argparse
import contextlib
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

from harness.compare import runner, servers, signals
from harness.compare.report import CLUSTER
from harness.compare.servers import Server, Start

# The series of `sextant-load-tests queriers`, times its scrapes.
QUERIERS_SAMPLES = 24e6


def started(command: str, name: str, binary: str) -> Start:
    if command == 'logs' or name.partition('-')[0] == 'sextant':
        return servers.sextant(Path(binary))
    if name == 'victoria-metrics':
        return servers.victoria(Path(binary))
    if name == 'prometheus':
        return servers.prometheus(Path(binary))
    raise SystemExit(f'unknown server kind {name!r}: expected sextant, sextant-SUFFIX, victoria-metrics or prometheus')


def running(command: str, description: str) -> Start:
    address, *options = description.split(',')
    url = urlsplit(address)
    if url.scheme != 'http' or (command == 'metrics' and not url.path):
        raise SystemExit(f'--peer: {address!r} must start with http://, and for metrics include the remote write path')
    origin = f'http://{url.netloc}'
    server = Server([], origin, origin, None, [], write_path=address.removeprefix(origin), is_foreign=True)
    if command == 'logs':
        server.read_url, server.write_path = address.rstrip('/'), url.path.rstrip('/') + signals.LOKI_PUSH
    for option in options:
        if option.isdigit():
            server.pids.append(int(option))
        elif option == 'floats-only' and command == 'metrics':
            server.is_victoria = True
        elif not option.startswith('/'):
            raise SystemExit(f'--peer: {option!r} is not a process id, a /path or floats-only')
        elif command == 'logs':
            server.stored = Path(option)
        else:
            server.read_url += option.rstrip('/')
    return contextlib.nullcontext(server)


def compared(args: argparse.Namespace) -> dict[str, Start]:
    starts: dict[str, Start]
    if args.command == 'sql':
        return {'sextant': servers.sextant(args.sextant), 'baseline': servers.sextant(args.baseline)}
    if args.command == 'cluster':
        binary = args.sextant or args.tools / 'sextant'
        starts = {'one process': servers.sextant(binary)}
        setups = [(replicas, args.queriers[0]) for replicas in args.replication] + [(args.replication[-1], count) for count in args.queriers[1:]]
        for replicas, queriers in setups:
            flags = [f'--replication={replicas}', f'--queriers={queriers}', *(['--netns'] if args.netns else [])]
            starts[f'{CLUSTER} {replicas}, queriers {queriers}'] = servers.replicated(args.xtask or args.tools / 'xtask', binary, *flags)
        return starts
    # Sextant goes first, because the first server's results are the reference.
    ordered = sorted(args.server, key=lambda server: server[0] == 'victoria-metrics')
    starts = {name: started(args.command, name, binary) for name, binary in ordered}
    starts |= {name: running(args.command, description) for name, description in args.peer}
    if not starts or len(starts) < len(args.server + args.peer):
        raise SystemExit('give each server a name of its own, with --server or --peer')
    return starts


def generated(args: argparse.Namespace, shape: list[str], data: Path) -> runner.Work:
    if args.command == 'logs':
        signals.generate(args, data, 'generate-logs', *shape)
        return signals.generated_logs(data)
    signals.generate(args, data, 'generate', f'--floats-out={data}/floats', *shape)
    return signals.generated_sql(data / 'floats') if args.command == 'sql' else signals.generated_metrics(data)


def named(text: str) -> tuple[str, str]:
    name, value = text.split('=', 1)
    return name, value


def numbers(text: str) -> list[int]:
    return [int(number) for number in text.split(',')]


def arguments() -> tuple[argparse.Namespace, list[str]]:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest='command', required=True)
    metrics, logs, sql, cluster = (commands.add_parser(name, description=__doc__, allow_abbrev=False) for name in ('metrics', 'logs', 'sql', 'cluster'))
    for command in metrics, logs, sql, cluster:
        command.set_defaults(loads=1, querier_cores=None)
        command.add_argument('--tools', type=Path, default=Path('target/release'), help='the directory of sextant-load-tests')
        command.add_argument('--dir', type=Path, default=Path('target/load-test'), help='for temporary data')
        command.add_argument('--report', type=Path, help='also write the tables to this file')
        command.add_argument('--queries-from', choices=runner.PHASES, default='blocks' if command is sql else 'both')
    for command in metrics, logs, cluster:
        command.add_argument('--repeat', type=int, default=10, help='rounds of each query')
    for command, peer in (metrics, 'WRITE_URL[,PID][,/PREFIX][,floats-only]'), (logs, 'BASE_URL[,PID][,/DIR]'):
        command.add_argument('--server', type=named, action='append', default=[], metavar='NAME=BINARY', help='a server to start')
        command.add_argument('--peer', type=named, action='append', default=[], metavar='NAME=URL', help=f'a running server: NAME={peer}')
    for command in sql, cluster:
        command.add_argument('--sextant', type=Path, required=command is sql)
    sql.add_argument('--baseline', type=Path, required=True)
    sql.add_argument('--rounds', dest='repeat', type=int, default=3, help='of each query')
    cluster.add_argument('--rounds', dest='loads', type=int, default=3, help='of ingestion; each figure is their median')
    cluster.add_argument('--xtask', type=Path)
    cluster.add_argument('--replication', type=numbers, default=[1, 3], help='a cluster for each')
    cluster.add_argument('--queriers', type=numbers, default=[1, 2, 4], help='the last cluster is repeated for each')
    cluster.add_argument('--netns', action='store_true', help='give each process a network namespace; needs root')
    cluster.add_argument('--querier-cores', type=float, help='also run `sextant-load-tests queriers` with this limit; needs root')
    return parser.parse_known_args()


def main() -> None:
    args, shape = arguments()
    starts = compared(args)
    args.dir.mkdir(parents=True, exist_ok=True)
    tempfile.tempdir = str(args.dir.absolute())
    with tempfile.TemporaryDirectory() as directory:
        work = generated(args, shape, Path(directory, 'requests'))
    result = runner.measure(starts, work, max(1, args.repeat), args.queries_from)
    loads = [result.costs, *(runner.measure(compared(args), work, 0, 'blocks').costs for _ in range(args.loads - 1))]
    result.costs = {row: {name: statistics.median(load[row][name] for load in loads if row in load) for name in cells}
                    for row, cells in result.costs.items()}
    text = result.markdown(args.command, with_latency=True) + '\n'
    if args.querier_cores and work.size:
        flags = [f'--cores={args.querier_cores}', f'--queriers={max(2, *args.queriers)}', f'--scale={work.size.units / QUERIERS_SAMPLES}',
                 f'--sextant={args.sextant or args.tools / "sextant"}']
        limited = subprocess.run([args.tools / 'sextant-load-tests', 'queriers', *flags], stdout=subprocess.PIPE, text=True, check=False)
        text += f'\n{limited.stdout}'
        if limited.returncode:
            result.problems.append('the run with limited queriers failed')
    print(text)
    if args.report:
        args.report.write_text(text)
    sys.exit('\n'.join(result.problems) or 0)


if __name__ == '__main__':
    main()
