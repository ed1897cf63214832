"""The cost of a diagnosis and of a storm of alerts; see load-tests/README.md. Prints JSON lines, and exits with 1 if a diagnosis is wrong or incomplete."""
import argparse
import json
import time
import urllib.parse
import urllib.request
from pathlib import Path

from harness import launch
from harness.diagnosis import storm, workload


def cpu_clock(sextant: launch.Sextant) -> float:
    return time.clock_gettime(~sextant.pid << 3 | 2)


def cpu_seconds(sextant: launch.Sextant, at: int, namespace: str) -> float:
    query = urllib.parse.urlencode({'cluster': workload.NAME, 'namespace': namespace, 'at': at, 'timeout': '10m'})
    before = cpu_clock(sextant)
    with urllib.request.urlopen(f'{sextant.url}/api/v1/diagnosis?{query}', timeout=700) as reply:
        data = json.load(reply)['data']
    seconds = cpu_clock(sextant) - before
    if [finding['object']['name'] for finding in data['findings'][:1]] != [workload.BROKEN]:
        raise SystemExit(f'{workload.BROKEN} is not first: {data["findings"][:1]}')
    if any(signal['status'] != 'ok' for signal in data['signals']):
        raise SystemExit(f'a signal is incomplete: {data["signals"]}')
    return round(seconds, 3)


def measure_storm(sextant: launch.Sextant, at: int, namespaces: list[str], seconds: int, pages: list[workload.Json]) -> None:
    # Alerts without a cause cost the most, because they are diagnosed again.
    broken = namespaces[len(namespaces) // 4 + 1:]
    for namespace in broken:
        storm.lose_secret(sextant.url, at, namespace)
    before = cpu_clock(sextant)
    storm.fire(sextant.url, namespaces, seconds)
    causes = sorted(page['groupLabels']['__cause__'] for page in pages if '__cause__' in page['groupLabels'])
    alerts = [alert['annotations'] for page in pages for alert in page['alerts']]
    print(json.dumps({'storm_cpu_s': round(cpu_clock(sextant) - before, 3), 'seconds': seconds, 'pages': len(pages), 'pages_with_cause': len(causes),
                      'alerts': len(alerts), 'alerts_with_changes': sum('changes_url' in one for one in alerts)}), flush=True)
    expected = [f'Deployment {workload.DIAGNOSED}/{workload.BROKEN}', *(f'Secret {namespace}/database' for namespace in broken)]
    if causes != sorted(f'{cause} in {workload.NAME}' for cause in expected):
        raise SystemExit(f'expected one page for each cause, but got {causes}')


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('sextant', type=Path)
    parser.add_argument('--namespaces', type=int, default=20, help='each has 50 workloads with five pods')
    parser.add_argument('--traffic', type=float, default=1, help='scales the number of log lines, spans and profiles')
    parser.add_argument('--rounds', type=int, default=3, help='the least CPU time counts')
    parser.add_argument('--storm-seconds', type=int, default=300, help='at least 60')
    args = parser.parse_args()
    at = int(time.time())
    with storm.receiver() as (config, pages), launch.start(args.sextant, '--ruler.builtin-rules=off', f'--alertmanager.config-file={config}') as sextant:
        workload.write(sextant.url, at, args.namespaces, args.traffic)
        for source in 'head', 'blocks':
            if source == 'blocks':
                sextant.flush()
            one, whole = (min(cpu_seconds(sextant, at, scope) for _ in range(args.rounds)) for scope in (workload.DIAGNOSED, ''))
            print(json.dumps({'from': source, 'namespace_cpu_s': one, 'cluster_cpu_s': whole}), flush=True)
        measure_storm(sextant, at, [f'team-{i}' for i in range(args.namespaces)], args.storm_seconds, pages)


if __name__ == '__main__':
    main()
