"""The commands behind each results page."""
from typing import NamedTuple


class Measurement(NamedTuple):
    """In a command, `{name}` is an input or a program, and `[A|B]` means A, or B in a smoke run."""
    name: str
    page: str
    # An estimate for a release build on two cores.
    minutes: int
    commands: list[str]
    # Times need a quiet machine. Counts and sizes do not.
    is_timed: bool = True


def compare(flags: str, scale: float = 1, rounds: int = 5) -> str:
    return f'{{bench}} compare {{sextant}} {flags} --scale [{scale:g}|0.005] --rounds [{rounds}|1]'


SEXTANT = '--sextant {sextant}'
BOTH = f'{SEXTANT} --agent {{agent}}'
METRICS, LOGS, TRACES = (f'--victoria-{name} {{victoria-{name}}}' for name in ('metrics', 'logs', 'traces'))
FLEET = '{tests} fleet [|--clusters 10 --warm-up 2s]'
SCRAPES = ['--series 420', '--series 420 --interval 5', '--series 420 --exporter openmetrics --plain --relabel --churn 0.05',
           '--exporter node --targets 20', '--series 40 --targets 300', '--series 20000 --targets 3']
TRACED = ['redis', 'redis-benchmark', 'nginx', 'nginx-tls', 'node-tls', 'fastapi-tls']

# Those that the project's README quotes come first.
PLAN = [
    Measurement('victoria-metrics', 'metrics', 2, [compare(f'--only metrics {METRICS}', 0.5)]),
    Measurement('victoria-logs', 'logs', 2, [compare(f'--only logs {LOGS}')]),
    Measurement('pod-logs', 'logs', 1, [compare(f'--only pod-logs --pod-logs {{pod-logs}} {LOGS}')]),
    Measurement('victoria-traces', 'traces', 4, [compare(f'--only traces {TRACES}')]),
    Measurement('scraping', 'agent', 7, [f'{{bench}} agent scrape {BOTH} {flags} [--seconds 45|--seconds 2 --interval 1 --targets 1]' for flags in SCRAPES]),
    Measurement('prometheus', 'metrics', 5, [compare(f'--only histograms --prometheus {{prometheus}} {METRICS} --queries-from both', 0.5, 3)]),
    Measurement('small-metrics', 'metrics', 2, [compare(f'--only short-series one-sample {METRICS}')]),
    Measurement('one-line', 'logs', 1, [compare(f'--only one-line {LOGS}')]),
    Measurement('one-span', 'traces', 1, [compare(f'--only one-span {TRACES}')]),
    Measurement('log-filters', 'logs', 1, [compare('--only log-filters', 1, 1)]),
    Measurement('log-files', 'logs', 1, ['{tests} logs-files {pod-logs} --server sextant={sextant} --dir {scratch}/data']),
    Measurement('pprof', 'profiles', 2, [f'{{bench}} profiles run {{profiles}} {SEXTANT} [|--merge 5 --repeats 1]']),
    Measurement('analyst', 'sql', 3, ['{bench} analyst {sextant} [--rounds 2|--rounds 1 --scale 0.005]']),
    Measurement('release', 'ingestion', 4, [compare('{release}', 0.2, 3)]),
    Measurement('masks', 'ingestion', 5, ['{bench} ingestion {sextant} {release} [|--scale 0.005 --rounds 1 --report-only]']),
    Measurement('replication', 'cluster', 6, [compare('--replicas', 0.5, 0)]),
    Measurement('cluster-queries', 'cluster', 3, [compare('--only histograms --replication 1 3 --queries-from both --latency', 0.5, 3)]),
    Measurement('idle', 'cluster', 2, ['{bench} idle {sextant} --seconds [45|1]']),
    Measurement('scoped-queries', 'scopes', 2, ['{bench} scopes {sextant} [--rounds 5|--rounds 1 --only events]']),
    Measurement('teams', 'scopes', 6, ['{bench} teams {sextant} {release} [|--seconds 2 --seconds-per-signal 0 --scale 0.005]']),
    Measurement('node-agent', 'agent', 2, [f'{{bench}} agent {command} {BOTH} --seconds [45|2]' for command in ('node [|--interval 1 --targets 1]', 'tail')]),
    Measurement('tracing', 'ebpf', 3, [f'{{bench}} ebpf trace {BOTH} --server {server} --spans 2000 [--seconds 10|--seconds 1 --rate 1000]' for server in TRACED]),
    Measurement('profiling', 'ebpf', 1, [f'{{bench}} ebpf profile {BOTH} [|--seconds 15]']),
    Measurement('rules', 'alerting', 4, [f'{{bench}} rules cpu {SEXTANT} --rules {{rules}} --as-object [|--nodes 2 --pods 10 --history 2 --seconds 10]']),
    Measurement('alertmanager', 'alerting', 3, [f'{{bench}} alertmanager {SEXTANT} [|--alerts 100 --silences 10 --interval 3]']),
    Measurement('diagnosis-cost', 'diagnosis', 5, ['{bench} diagnosis {sextant} {release} [--storm-seconds 150|--storm-seconds 60 --namespaces 1 --traffic 0.02 --rounds 1]']),
    Measurement('long-range', 'scale', 4, [f'{{tests}} long-range {SEXTANT} {METRICS} --dir {{scratch}}/data [|--data lookups --shrink 100 --rounds 1]']),
    Measurement('result-cache', 'scale', 1, ['{bench} cache {sextant} [|--series 20 --refreshes 2]']),
    Measurement('tenants', 'scale', 3, [f'{{tests}} active-tenants {SEXTANT} --latency 20ms [--series 1000 --scrapes 60|--tenants 3 --scrapes 2]',
                                        f'{{tests}} quiet-tenants {SEXTANT} [|--tenants 3 --megabytes 20 -- --ingester.flush-log-size=1MiB]']),
    Measurement('queriers', 'scale', 9, ['{tests} queriers --latency 20ms [--scale 0.5|--scale 0.02 --repeat 1]']),
    Measurement('fleet-growth', 'fleet', 17, [f'{FLEET} [incident clusters queries replicas|load] --duration [1m|5s]']),
    Measurement('fleet-commits', 'fleet', 1, ['{tests} fleet commits --store light [--warm-up 10s --duration 20s|--warm-up 1s --duration 1s]']),
    Measurement('fleet-silent', 'fleet', 6, [f'{FLEET} silent [--duration 1m|--duration 2s --silent 3]']),
    Measurement('views', 'ui', 8, [f'{{load-tests}}/ui/bench {SEXTANT} [|--list]']),

    Measurement('cold', 'cold-queries', 6, ['{bench} cold {sextant} [|--only logs --scale 0.005]'], is_timed=False),
    Measurement('neighbours', 'growth', 12, ['{bench} neighbours {sextant} {release} --pod-logs {pod-logs} --clusters 1 [100|2] --rounds 3'], is_timed=False),
    Measurement('requests', 'scale', 13, ['{tests} requests {sextant} [--flush|--duration 2s]'], is_timed=False),
    Measurement('backup', 'scale', 1, ['{bench} backup {sextant} [|--pods 10]'], is_timed=False),
    Measurement('idle-tenants', 'scale', 3, [f'{{tests}} idle-tenants {SEXTANT} [|--tenants 2 --duration 2s]'], is_timed=False),
    Measurement('full-head', 'head-memory', 8, [
        f'{{tests}} head-memory {SEXTANT} --churn 0 --dir {{scratch}}/data [--series 1000000 --scrapes 480|--series 1000 --scrapes 8]'], is_timed=False),
    Measurement('large-reads', 'read-memory', 5, ['{bench} memory {sextant} [|--kinds profiles --only labels]'], is_timed=False),
    Measurement('parents', 'ebpf-parents', 4, [f'{{bench}} parents {BOTH} [|--requests 50 threads]'], is_timed=False),
]

# These run only if they are named, because they take long, compile, or need a test cluster.
FURTHER = [
    Measurement('ten-million-spans', 'traces', 22, [compare('--only traces', 10, 1)]),
    Measurement('log-targets', 'logs', 240, [
        f'{{bench}} logs {{sextant}} --clickhouse {LOGS} --pod-logs {{pod-logs}} [|--records 1000 --rounds 1 --warm-only]',
        compare('{release} --only logs log-filters pod-logs one-line otlp-logs bulk-logs --pod-logs {pod-logs} --tolerance [1.1|1000]'),
        '{bench} neighbours {sextant} {release} --pod-logs {pod-logs} --only logs --phases cold --clusters [100|2]']),
    Measurement('shapes', 'shapes', 120, [
        f'{{bench}} shapes {{sextant}} {METRICS} {TRACES} --prometheus {{prometheus}} [--bucket-latency-ms 20|--scale 0.005 --rounds 1 --warm-only]']),
    Measurement('ten-gb', 'logs', 7, [compare('--only log-filters --latency', 10, 1)]),
    Measurement('analyst-large', 'sql', 25, ['{bench} analyst {sextant} --scale [10|0.005] --rounds 1 -- --memory-limit=1GiB']),
    Measurement('cluster-agent', 'agent', 8, [f'{{bench}} agent cluster {BOTH} [--seconds 45|--seconds 2 --sizes 10]']),
    Measurement('churn', 'growth', 121, ['{bench} churn {sextant} --pod-logs {pod-logs} --minutes [120|4]']),
    Measurement('manifests', 'scale', 10, ['{cargo} run [--release|] -p sextant-storage --example manifest_bench']),
    Measurement('simulated', 'worlds', 10, ['{cargo} run -p sextant-worlds -- 31310000..[31310800|31310002]']),
    Measurement('incidents', 'diagnosis', 35, [f'{{bench}} incidents record {BOTH} [--held-out|--minute 20 --only jobs] {{scratch}}/data',
                                               f'{{bench}} incidents score {SEXTANT} {{scratch}}/data']),
    Measurement('faults', 'checker', 65, [
        '{load-tests}/healing {binaries} {scratch}/data [6 --seed 1 --duration 60m --flush-every 15s|3 --faults kill --duration 0s --time-scale 6]']),
    Measurement('store-outage', 'alerting', 40, [
        ("{xtask} cluster --dir {scratch}/data --all-in-one --rulers 1 --store light --then '{tests} checker --cluster $SEXTANT_CLUSTER --alerting "
         "--store-outage hang --duration [30m|1s]' -- --alertmanager.allowed-networks=127.0.0.1/32")]),
]
