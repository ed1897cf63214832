"""Compares the CPU time of ingestion with a release's, and with five masks that match nothing; see load-tests/README.md.

It prints a JSON line per workload, and exits with 1 if a ratio exceeds its limit.
"""
import argparse
import contextlib
import json
import math
import statistics
import sys
import tempfile
from pathlib import Path

from harness import programs
from harness.compare import runner, servers, signals

TABLES = {'metrics': "samples WHERE name NOT LIKE 'sextant%'", 'otlp-metrics': "samples WHERE name LIKE 'queue%'",
          'logs': 'logs', 'otlp-logs': 'logs', 'bulk-logs': 'logs', 'traces': 'spans', 'profiles': 'profiles'}
MASKED_TABLES = 'logs', 'spans'
MARK = 'masked-by-the-benchmark'
MASKS = [{'action': 'redact', 'replacement': MARK} | mask for mask in (
    {'field': 'passphrase'},
    {'regex': r'(client_secret"?\s*[=:]\s*"?)[^"\s,]+'},
    {'regex': r'(?i)bearer [a-z0-9._-]{60,}'},
    {'regex': r'AKIA[0-9A-Z]{16}'},
    {'regex': r'\b\d{4} \d{4} \d{4} \d{4}\b'},
)]
RATIOS_MAX = {('build', 'release'): 1.1, ('masks', 'build'): 1.2}
TURNS = 60


def count(server: servers.Server, rows: str) -> int:
    return int(json.loads(signals.sql(f'SELECT count(*) AS n FROM {rows}').ask(server))[0]['n'])


def measure(args: argparse.Namespace, work: runner.Work, table: str, limits: Path) -> dict[str, float]:
    """Returns each server's CPU seconds for the requests and a flush."""
    starts = {'release': servers.sextant(args.release), 'build': servers.sextant(args.build)}
    if table in MASKED_TABLES:
        starts['masks'] = servers.sextant(args.build, f'--limits-file={limits}')
    with contextlib.ExitStack() as stack:
        running = {name: stack.enter_context(start) for name, start in starts.items()}
        # The last server would otherwise pay for the rest of its start.
        [*running.values()][-1].wait_until_idle()
        used = runner.ingest_in_turns(running, work, TURNS)
        rows = {name: count(server, table) for name, server in running.items()}
        if len(set(rows.values())) > 1 or not rows['build']:
            raise SystemExit(f'the servers stored {rows} rows')
        if table == 'logs' and count(running['masks'], f"logs WHERE line LIKE '%{MARK}%'"):
            raise SystemExit('a mask matched')
        return used


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('build', type=Path, help='the binary to measure')
    parser.add_argument('release', type=Path, help='the binary to compare it with')
    parser.add_argument('--only', nargs='+', choices=TABLES, default=list(TABLES))
    parser.add_argument('--tools', type=Path, help='the directory of sextant-load-tests (default: that of the build)')
    parser.add_argument('--scale', type=float, default=0.2, help='multiplies the size of the data')
    parser.add_argument('--rounds', type=int, default=3, help='each has new servers, and the median counts')
    parser.add_argument('--report-only', action='store_true', help='accept any ratio')
    args = parser.parse_args()
    args.tools = args.tools or args.build.absolute().parent
    problems = []
    for title in args.only:
        with tempfile.TemporaryDirectory(prefix='sextant-ingestion-') as directory:
            limits = Path(directory, 'limits.yaml')
            limits.write_text(json.dumps({'defaults': {'log_rules': MASKS, 'span_rules': MASKS}}))
            work = (signals.ALL | signals.FURTHER)[title](args, Path(directory, 'requests'))._replace(requests_per_second=math.inf)
            rounds = [measure(args, work, TABLES[title], limits) for _ in range(args.rounds)]
        figures = {f'{name}_cpu_s': statistics.median(one[name] for one in rounds) for name in rounds[0]}
        for (name, baseline), limit in RATIOS_MAX.items():
            if name in rounds[0]:
                ratio = figures[f'{name}_over_{baseline}'] = statistics.median(one[name] / one[baseline] for one in rounds)
                if ratio > limit and not args.report_only:
                    problems.append(f'{title}: {name} took {ratio:.2f} times the CPU of {baseline}, and the limit is {limit}')
        programs.report(workload=title, **figures)
    sys.exit('\n'.join(problems) or 0)


if __name__ == '__main__':
    main()
