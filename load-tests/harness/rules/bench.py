"""Compares Sextant's ruler with Prometheus on the same rules and data; see load-tests/README.md. Needs Linux.

Each command prints JSON lines, and exits with 1 if the results differ or a rule fails.
"""
import argparse
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import yaml

from harness.programs import cpu_seconds, peak_mib, report
from harness.rules import results, servers, workload

Groups = list[dict[str, Any]]

SMALL = workload.Size(nodes=8, pods=8, api_resources=1, faulty=8)
SCRAPE_SECONDS = 30
PATIENCE_SECONDS = 180
EVALUATIONS = {'sextant': 'sextant_ruler_evaluations_total', 'prometheus': 'prometheus_rule_evaluations_total'}


def conclude(groups: Groups, theirs: results.Results, differences: list[str]) -> None:
    rules, silent = sum(len(group['rules']) for group in groups), results.silent_rules(groups, theirs)
    alerts = sum(kind == 'alert' for kind, _ in theirs)
    report(rules=rules, rules_with_results=rules - len(silent), samples=len(theirs) - alerts, alerts=alerts, differences=len(differences), silent=silent)
    if differences:
        raise SystemExit('\n'.join(differences[:30]))


def problems(pair: servers.Pair, groups: Groups) -> list[str]:
    """The rules that have not run, or have failed."""
    found = []
    for server in pair.servers:
        rules = server.rules()
        found += [f'{server.name}: {rule["name"]}: {rule.get("lastError") or rule["health"]}' for rule in rules if rule['health'] != 'ok']
        if len(rules) != sum(len(group['rules']) for group in groups):
            found.append(f'{server.name} has {len(rules)} rules')
    return found


def simulated(args: argparse.Namespace, directory: Path, groups: Groups) -> None:
    """Compare the series, alerts and annotations of `sextant rules test` and promtool over a simulated hour."""
    test = results.write_unit_test(directory, groups, workload.generate(groups, SMALL))
    with ThreadPoolExecutor() as threads:
        commands = (args.sextant.absolute(), 'rules', 'test'), ('promtool', 'test', 'rules')
        ours, theirs = threads.map(lambda command: results.of_unit_test(*command, test), commands)
    conclude(groups, theirs, results.differences(ours, theirs, tolerance=1e-9))


def live(args: argparse.Namespace, directory: Path, groups: Groups) -> None:
    """Compare the series and alerts of the two servers."""
    with servers.start(args.sextant, directory) as pair:
        # The last samples are ahead of the clock, so none has to be added.
        pair.write(workload.generate(groups, SMALL), int(time.time()), range(-2400, PATIENCE_SECONDS + 60, SCRAPE_SECONDS))
        pair.load_rules(groups, interval=4)
        deadline, theirs = time.monotonic() + PATIENCE_SECONDS, results.Results()
        while True:
            time.sleep(2)
            if not (differences := problems(pair, groups)):
                previous, theirs = theirs, results.of_server(pair.prometheus)
                # The servers evaluate at different times, which changes a range that is longer than the data.
                differences = results.differences(results.of_server(pair.sextant), theirs, tolerance=0.05)
                differences += [] if previous.keys() == theirs.keys() else ['the results have not settled']
            if not differences or time.monotonic() > deadline:
                return conclude(groups, theirs, differences)


def cpu(args: argparse.Namespace, directory: Path, groups: Groups) -> None:
    """Compare the CPU time that the rules add to each server."""
    series = workload.generate(groups, workload.Size(args.nodes, args.pods, args.api_resources, faulty=1))
    with servers.start(args.sextant, directory, args.as_object) as pair:
        origin, written = int(time.time()), 0
        for start in range(-args.history * 60, 0, 600):
            pair.write(series, origin, range(start, min(start + 600, 0), SCRAPE_SECONDS))

        def run(seconds: int) -> dict[str, tuple[float, float]]:
            """Keeps the series current. Returns each server's CPU seconds and rule evaluations per second."""
            nonlocal written
            before = {server: (server.counter(EVALUATIONS[server.name]), cpu_seconds(server.pid)) for server in pair.servers}
            began = time.time()
            for end in range(args.interval, seconds + 1, args.interval):
                # One write per round, so that phases of any length compare.
                now = int(time.time()) - origin
                pair.write(series, origin, range(max(now, written), max(now, written) + 1))
                written = now + 1
                time.sleep(max(0, began + end - time.time()))
            elapsed, used = time.time() - began, {server: cpu_seconds(server.pid) - cpu for server, (_, cpu) in before.items()}
            return {server.name: (used[server] / elapsed, (server.counter(EVALUATIONS[server.name]) - count) / elapsed) for server, (count, _) in before.items()}

        run(args.interval)
        idle = run(args.seconds // 2)
        pair.load_rules(groups, args.interval)
        run(2 * args.interval)
        busy = run(args.seconds)
        rules, added = sum(len(group['rules']) for group in groups), {}
        for server in pair.servers:
            (used, evaluations), (unused, _) = busy[server.name], idle[server.name]
            added[server.name] = (used - unused) / max(evaluations, 1e-9) * rules
            report(program=server.name, series=len(series), results=len(results.of_server(server)), rounds=evaluations * args.seconds / rules,
                   millicores_without_rules=unused * 1000, millicores_with_rules=used * 1000, cpu_ms_per_round=added[server.name] * 1000,
                   peak_rss_mib=peak_mib(server.pid))
        report(ratio=added['sextant'] / added['prometheus'])
        if failures := problems(pair, groups):
            raise SystemExit('\n'.join(failures))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True, metavar='COMMAND')
    for action in simulated, live, cpu:
        command = commands.add_parser(action.__name__, help=action.__doc__, description=action.__doc__)
        command.set_defaults(action=action)
        command.add_argument('--sextant', type=Path, required=True, metavar='BINARY')
        command.add_argument('--rules', type=Path, required=True, metavar='DIRECTORY', help="with kube-prometheus's PrometheusRule manifests")
        if action is cpu:
            command.add_argument('--as-object', action='store_true', help='give Sextant a PrometheusRule instead of a rule file')
            command.add_argument('--nodes', type=int, default=50)
            command.add_argument('--pods', type=int, default=1500)
            command.add_argument('--api-resources', type=int, default=60, help='resources times API servers')
            command.add_argument('--history', type=int, default=60, help='minutes of samples before the start')
            command.add_argument('--interval', type=int, default=10, help='seconds between evaluations')
            command.add_argument('--seconds', type=int, default=60, help='how long to measure with rules')
    args = parser.parse_args()
    manifests = [yaml.load(path.read_text(), yaml.CSafeLoader) for path in sorted(args.rules.glob('*.yaml'))]
    groups = [group for manifest in manifests if manifest['kind'] == 'PrometheusRule' for group in manifest['spec']['groups']]
    if not groups:
        parser.error(f'no PrometheusRule in {args.rules}')
    with tempfile.TemporaryDirectory(prefix='sextant-rules-') as directory:
        args.action(args, Path(directory), groups)


if __name__ == '__main__':
    main()
