"""Measures a quiet team beside one that saturates the server, and the CPU time of ingestion in two binaries; see load-tests/README.md.

It exits with 1 if the quiet team lost a row, a query or an evaluation.
"""
import argparse
import collections
import concurrent.futures
import hashlib
import json
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from urllib.parse import urlencode

from harness import remote_write
from harness.compare import answers, flood, runner, servers, signals
from harness.compare.flood import Client
from harness.compare.report import BUILD, CPU, Table, report

LIMITS = {'no limits': {}, 'with limits': {'max_active_series': 200_000, 'ingestion_rate': 50_000, 'log_ingestion_rate': 2_000_000}}
SIGNALS = ['metrics', 'logs', 'traces', 'profiles', 'resources', 'events']
PAUSE_SECONDS, RAMP_SECONDS, RULE_GROUPS, TURNS = 0.02, 3, 5, 60
# The data spans about an hour. With a usage report in each turn, there are as many as at the default interval of a minute.
TURN_MS = 250
USAGE_FLAG = '--ingester.usage-interval'
# A counter's first report also stores a sample of 0.
REPORTS = signals.sql("SELECT count(DISTINCT time) AS n FROM samples WHERE name = 'sextant_usage_rows_total' AND value > 0", lambda rows: rows[0]['n'])


def prepare(shop: Client) -> dict[str, str]:
    """Stores the quiet team's data and rules, and returns its queries."""
    now = int(time.time())
    hour = remote_write.samples((at, at) for at in range(now - 3600, now, 15))
    series = [({'__name__': name, 'namespace': 'shop', 'pod': f'web-{pod}'}, hour) for name in ('up', 'requests_total') for pod in range(50)]
    shop.expect('/api/v1/push', remote_write.encode(series), signals.SNAPPY)
    lines = [[str(at * 10**9), f'level=info msg="order {at} paid"'] for at in range(now - 3600, now)]
    shop.expect(signals.LOKI_PUSH, json.dumps({'streams': [{'stream': {'namespace': 'shop', 'app': 'web'}, 'values': lines}]}).encode(), signals.JSON)
    for group in range(RULE_GROUPS):
        rules = [{'record': f'shop:requests:rate{group}', 'expr': 'sum(rate(requests_total[5m]))'}]
        shop.expect('/prometheus/config/v1/rules/shop', json.dumps({'name': f'g{group}', 'interval': '1s', 'rules': rules}).encode())
    span = {'start': now - 3600, 'end': now, 'step': 60, 'nocache': 1}
    return {
        '`up`': '/api/v1/query?query=up',
        'a rate over an hour': '/api/v1/query_range?' + urlencode({'query': 'sum(rate(requests_total[5m]))', **span}),
        '100 lines': '/loki/api/v1/query_range?' + urlencode({'query': '{app="web"}', **span}),
        'a count in SQL': flood.sql("SELECT count(*) FROM samples WHERE name = 'up'"),
    }


def latencies(shop: Client, queries: dict[str, str], seconds: float, faults: collections.Counter[str]) -> dict[str, float]:
    times: dict[str, list[float]] = collections.defaultdict(list)
    end = time.monotonic() + seconds
    while time.monotonic() < end or not times:
        for name, path in queries.items():
            time.sleep(PAUSE_SECONDS)
            began = time.perf_counter()
            faults['failed queries'] += shop.call(path)[0] != 200
            times[name].append((time.perf_counter() - began) * 1000)
    return {f'{name}, {rank}, ms': sorted(ms)[int(len(ms) * part)] for name, ms in times.items() for rank, part in (('median', 0.5), ('p90', 0.9))}


def isolation(args: argparse.Namespace, title: str, directory: Path) -> list[str]:
    (directory / 'limits').write_text(json.dumps({'defaults': LIMITS[title]}))
    (directory / 'auth').write_text(json.dumps({'credentials': [
        {'name': name, 'token_sha256': hashlib.sha256(name.encode()).hexdigest(), 'tenants': '*', 'rights': ['read', 'write', 'admin']}
        | ({} if name == 'agent' else {'scope': [{'namespace': name}]}) for name in ('agent', 'shop', 'bank')]}))
    faults: collections.Counter[str] = collections.Counter()
    with (concurrent.futures.ProcessPoolExecutor(1) as pool,
          servers.sextant(args.build, f'--auth.file={directory}/auth', f'--limits-file={directory}/limits') as server):
        shop = Client(server.read_url, 'shop')
        queries = prepare(shop)
        quiet = latencies(shop, queries, args.seconds / 4, faults)
        flooding = pool.submit(flood.run, server.write_url, args.seconds + RAMP_SECONDS)
        time.sleep(RAMP_SECONDS)
        cpu = server.cpu()
        beside = latencies(shop, queries, args.seconds, faults)
        cores, sent = (server.cpu() - cpu) / args.seconds, flooding.result()
        for kind, rows in ('samples', "samples WHERE name = 'probe'"), ('lines', "logs WHERE line = 'probe'"):
            [stored] = json.loads(shop.expect(flood.sql(f'SELECT count(*) AS n FROM {rows}')))
            faults[f'lost {kind}'] = sent[f'requests with {kind}'] - stored['n']
        metrics = Client(server.read_url, 'agent').expect('/metrics').decode().splitlines()
    evaluations, faults['missed evaluations'], faults['failed evaluations'] = (
        round(sum(float(line.split()[-1]) for line in metrics if line.startswith(f'sextant_ruler_{name}_total')))
        for name in ('evaluations', 'iterations_missed', 'evaluation_failures'))
    counts = {**faults, 'evaluations': evaluations, **sent, 'cores used': cores}
    table = {row: {BUILD: beside[row], 'quiet': quiet[row]} for row in quiet} | {row: {BUILD: count} for row, count in counts.items()}
    report(f'beside a flood, {title}', table, [row for row in quiet if 'median' in row])
    return [f'{title}: {count} {what}' for what, count in faults.items() if count] + ([] if evaluations else ['no rule was evaluated'])


def reporting(binary: Path) -> servers.Start:
    has_reports = USAGE_FLAG in subprocess.run([binary.absolute(), '--help'], capture_output=True, text=True, check=True).stdout
    # Usage series would be a tenant's only samples, and wake the built-in rules in one binary alone.
    return servers.sextant(binary, '--ruler.builtin-rules=off', *[f'{USAGE_FLAG}={TURN_MS}ms'] if has_reports else [])


def ingestion(args: argparse.Namespace, work: runner.Work) -> tuple[dict[str, float], int]:
    """Returns the CPU seconds of both servers, and the build's usage reports."""
    with reporting(args.build) as build, reporting(args.baseline) as baseline:
        used = runner.ingest_in_turns({BUILD: build, str(args.baseline): baseline}, work, TURNS, TURN_MS / 1000)
        return used, answers.size(REPORTS.digest(REPORTS.ask(build)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('build', type=Path, help='the binary to measure')
    parser.add_argument('baseline', type=Path, nargs='?', help='the binary to compare the CPU time of ingestion with')
    parser.add_argument('--only', nargs='+', choices=[*LIMITS, *SIGNALS], default=[*LIMITS, *SIGNALS])
    parser.add_argument('--seconds', type=float, default=30, help='of each flood')
    parser.add_argument('--seconds-per-signal', type=float, default=30, help='no further round of ingestion starts after this')
    parser.add_argument('--tools', type=Path, help='the directory of sextant-load-tests (default: that of the build)')
    parser.add_argument('--scale', type=float, default=0.2, help='multiplies the size of the ingested data')
    args = parser.parse_args()
    args.tools = args.tools or args.build.absolute().parent
    problems: list[str] = []
    table: Table = {}
    for title in args.only:
        with tempfile.TemporaryDirectory(prefix='sextant-teams-') as directory:
            if title in LIMITS:
                problems += isolation(args, title, Path(directory))
            elif args.baseline:
                work = signals.ALL[title](args, Path(directory, 'requests'))._replace(requests_per_second=float('inf'))
                end, runs = time.monotonic() + args.seconds_per_signal, [ingestion(args, work)]
                while time.monotonic() < end:
                    runs.append(ingestion(args, work))
                rounds, reports = zip(*runs, strict=True)
                if not min(reports):
                    problems.append(f'{title}: the build stored no usage report')
                ratios = [one[BUILD] / one[str(args.baseline)] for one in rounds]
                row = f'{title}, {len(rounds)} rounds from {min(ratios):.2f} to {max(ratios):.2f}, with {statistics.mean(reports):.0f} reports each'
                table[row] = {name: statistics.mean(one[name] for one in rounds) for name in rounds[0]}
    if table:
        report(CPU, table, [])
    sys.exit('\n'.join(problems) or 0)


if __name__ == '__main__':
    main()
