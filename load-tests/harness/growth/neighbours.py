"""Queries one pod, namespace and cluster in every signal, alone and among other clusters; see load-tests/README.md.

It exits with 1 if a row is lost, or if a result is wrong, is empty or differs between sizes or binaries.
"""
import contextlib

from harness.growth import measure, queries, sites
from harness.growth.cluster import DAY, Cluster, Writes, recent


def writes(clusters: list[Cluster], signals: set[str], end: int) -> Writes:
    if 'resources' in signals:
        yield from (cluster.upload('resources', cluster.objects(end - DAY)) for cluster in clusters)
        yield None
    yield from recent(clusters, signals, end)


def main() -> None:
    parser = measure.parser_of(__doc__)
    parser.add_argument('--clusters', type=measure.positive(int), nargs='+', default=[1, 10, 100], metavar='N')
    args = parser.parse_args()
    with contextlib.ExitStack() as stack:
        workshop, by_size = sites.Workshop(args, stack), {}
        clusters = [Cluster(number, workshop.end, args.pod_logs, args.scale) for number in range(max(args.clusters))]
        asked = measure.chosen(args, queries.of(clusters[0]))
        for count in sorted(set(args.clusters)):
            title, shape = f'among {count}' if count > 1 else 'alone', (args.scale, sorted(args.only), args.pod_logs.resolve())
            by_size[title] = workshop.sites(title, shape, writes(clusters[:count], set(args.only), workshop.end))
        run = measure.Run(workshop, by_size)
        run.measure(asked)
    run.print_growth(run.sizes[0])
    run.conclude()


if __name__ == '__main__':
    main()
