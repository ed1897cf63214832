"""Queries the last two hours, the state and a diagnosis of a cluster, in installations of several ages; see load-tests/README.md.

It exits with 1 if a row is lost, or if a result is wrong, is empty or differs between ages or binaries.
"""
import contextlib
import itertools

from harness.compare import ingestion
from harness.compare.runner import Query
from harness.diagnosis.workload import Json
from harness.growth import measure, queries, sites
from harness.growth.cluster import (
    DAY,
    HOUR,
    RECENT_SECONDS,
    TURN_SECONDS,
    Cluster,
    Writes,
    periods,
    recent,
)

WORKLOADS = 10
DAYS_MAX = 3000
# The last days are flushed as with the default of `ingester.flush_age`.
YOUNG_DAYS, YOUNG_FLUSH_SECONDS = 2, 2 * HOUR


def writes(cluster: Cluster, signals: set[str], days: int, flush_hours: int) -> Writes:
    """The history of objects is complete. Of the other signals, each earlier flush has two minutes."""
    born, young = cluster.end - days * DAY, cluster.end - min(days, YOUNG_DAYS) * DAY
    if 'resources' in signals:
        yield cluster.upload('resources', lasting(cluster, born))
    # An old block lies within a calendar day, as it would with any shorter flush age.
    length = flush_hours * HOUR
    edges = sorted({born, *range(born + -born % length, young, length), young})
    old = itertools.starmap(range, itertools.pairwise(edges))
    for period in itertools.chain(old, periods(range(young, cluster.end - RECENT_SECONDS), YOUNG_FLUSH_SECONDS)):
        yield from cluster.writes(signals & {'resources'}, period)
        yield from cluster.writes(signals - {'resources'}, period[:TURN_SECONDS])
        yield None
    yield from recent([cluster], signals, cluster.end)


def lasting(cluster: Cluster, listed: int) -> list[Json]:
    """The objects are older than any installation, so that they are the same in each."""
    return [version | {'time': listed * 10**9} for version in cluster.objects(cluster.end - DAYS_MAX * DAY)]


def listing(cluster: Cluster) -> Query:
    """What a restarted agent sends. The backend compares it with the state, and stores nothing."""
    versions = lasting(cluster, cluster.end)
    write = cluster.upload('resources', versions, inventory={'time': cluster.end * 10**9, 'uids': [version['id']['uid'] for version in versions]})
    return Query(lambda server: sites.send(server, write))


def check_listings(run: measure.Run) -> None:
    for (program, size), site in run.sites.items():
        if not site.signal:
            with run.workshop.reader(site) as server:
                if stored := ingestion.count(server, f'resources WHERE time >= to_timestamp({run.workshop.end})'):
                    run.problems.append(f'{queries.LISTING}: {program} ({size}) stored {stored} rows')


def main() -> None:
    parser = measure.parser_of(__doc__)
    parser.add_argument('--days', type=measure.positive(int), nargs='+', default=[2, 30, 400], metavar='N', help='the ratio is of the two greatest')
    parser.add_argument('--flush-hours', type=int, choices=[2, 4, 6, 12, 24], default=24,
                        help=f'between the flushes before the last {YOUNG_DAYS} days; a real installation has 2, which takes far longer to write')
    args = parser.parse_args()
    if max(args.days) > DAYS_MAX:
        parser.error(f'--days is at most {DAYS_MAX}')
    with contextlib.ExitStack() as stack:
        workshop, by_size = sites.Workshop(args, stack), {}
        cluster = Cluster(0, workshop.end, args.pod_logs, args.scale, WORKLOADS)
        asked = {name: query for name, query in queries.of(cluster).items() if queries.EVERYWHERE not in name}
        asked = measure.chosen(args, asked | {queries.LISTING: listing(cluster)})
        for days in sorted(set(args.days)):
            title, shape = f'{days} days', (args.scale, sorted(args.only), args.pod_logs.resolve(), args.flush_hours)
            by_size[title] = workshop.sites(title, shape, writes(cluster, set(args.only), days, args.flush_hours))
        run = measure.Run(workshop, by_size)
        run.measure(asked)
        if queries.LISTING in asked:
            check_listings(run)
    run.print_growth(run.sizes[-2:][0])
    run.conclude()


if __name__ == '__main__':
    main()
