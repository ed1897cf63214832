"""Compares a build with earlier releases, with peers and with three replicas of itself, on every signal; see load-tests/README.md.

It prints a table per signal, and exits with 1 if the build regressed against a release or answers differently.
"""
import argparse
import sys
import tempfile
from pathlib import Path

from harness.compare import runner, servers, signals
from harness.compare.report import BUILD, CLUSTER, CPU, MEAN, MEMORY, ratios

WORKS = signals.ALL | signals.FURTHER


def compared(args: argparse.Namespace, work: runner.Work) -> dict[str, servers.Start]:
    starts: dict[str, servers.Start] = {BUILD: servers.sextant(args.build)}
    starts |= {str(path): servers.sextant(path) for path in args.releases}
    if work.peer and (peer := getattr(args, work.peer[0])):
        starts[peer.name] = servers.victoria(peer)
    if work.peer == signals.METRICS_PEER and args.prometheus:
        starts[args.prometheus.name] = servers.prometheus(args.prometheus)
    for replicas in args.replication or ():
        starts[f'{CLUSTER} {replicas}'] = servers.replicated(args.tools / 'xtask', args.build, f'--replication={replicas}')
    return starts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('build', type=Path, help='the binary to measure')
    parser.add_argument('releases', type=Path, nargs='*', help='binaries of earlier releases')
    parser.add_argument('--only', nargs='+', choices=WORKS, default=list(signals.ALL), metavar='SIGNAL', help=', '.join(WORKS))
    for peer in 'metrics', 'logs', 'traces':
        parser.add_argument(f'--victoria-{peer}', type=Path, metavar='BINARY')
    parser.add_argument('--prometheus', type=Path, metavar='BINARY')
    parser.add_argument('--replication', type=int, nargs='+', metavar='N', help='add a cluster of the build for each number of replicas')
    parser.add_argument('--replicas', action='store_const', dest='replication', const=[3], help='short for --replication 3')
    parser.add_argument('--queries-from', choices=runner.PHASES, default='blocks')
    parser.add_argument('--latency', action='store_true', help="also print the queries' wall times")
    parser.add_argument('--tools', type=Path, help='the directory of sextant-load-tests and xtask (default: that of the build)')
    parser.add_argument('--scale', type=float, default=1, help='multiplies the size of the data')
    parser.add_argument('--data', type=Path, help='keep the generated requests here, and reuse them')
    parser.add_argument('--pod-logs', type=Path, metavar='DIR', help='send its *.log files instead of generated lines')
    parser.add_argument('--rounds', type=int, default=7, help='of each query; 0 runs none')
    parser.add_argument('--tolerance', type=float, default=1.25, help='a greater ratio to a release is a regression; squared for a single query')
    args = parser.parse_args()
    args.tools = args.tools or args.build.absolute().parent
    problems: list[str] = []
    for title in args.only:
        with tempfile.TemporaryDirectory(prefix='sextant-compare-') as directory:
            work = WORKS[title](args, Path(args.data or directory, f'{title}-{args.scale:g}'))
        result = runner.measure(compared(args, work), work, args.rounds, args.queries_from)
        print(result.markdown(title, with_latency=args.latency), flush=True)
        problems += [f'{title}, {problem}' for problem in result.problems]
        table = result.table()
        limits = dict.fromkeys((CPU, MEMORY, MEAN), args.tolerance) | dict.fromkeys(work.queries, args.tolerance ** 2)
        problems += [f'{title}, {row}: {ratio:.2f} times that of {release}'
                     for release in args.releases for row, ratio in ratios(table, str(release), work.queries).items() if ratio > limits.get(row, ratio)]
    sys.exit('\n'.join(problems) or 0)


if __name__ == '__main__':
    main()
