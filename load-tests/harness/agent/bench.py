"""The agent benchmark; see load-tests/README.md. Needs Linux.

Each command prints JSON lines, and exits with 1 if data is missing or doubled.
"""
import argparse
import functools
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from harness import launch, programs
from harness.agent import load, pods
from harness.agent.profiler import profile
from harness.programs import cpu_seconds, peak_mib, query, report, wait_for

KUBE_UP = Path(__file__).resolve().parents[3] / 'dev' / 'testkit' / 'kube-up'


def log_flags(logs: load.PodLogs) -> list[str]:
    return ['--agent.logs.pods=true', f'--agent.logs.pods-dir={logs.directory}']


def wait_for_lines(url: str, logs: load.PodLogs) -> None:
    wait_for('lines', logs.written, lambda: query(url, 'sum(count_over_time({namespace="shop"}[6h]))', '/loki/api/v1'))


def wait_for_series(args: argparse.Namespace, url: str, cluster: str) -> None:
    job = f'cluster="{cluster}", job="load"'
    wait_for(f'targets of {cluster}', args.targets, lambda: query(url, f'sum(up{{{job}}})'))
    if args.exporter != 'node':
        families = args.series // 20
        dropped = (families + 1) // 3 * 5 if args.relabel else 0
        wait_for(f'series of {cluster}', args.targets * (families * 20 - dropped), lambda: query(url, f'count({{{job}, __name__=~"shop_.+"}})'))


def node(args: argparse.Namespace, directory: Path, url: str) -> None:
    """Measure a node agent's memory while it scrapes and tails."""
    logs = load.PodLogs(directory, args.pods)
    with (load.targets(directory, args) as config,
          programs.agent(args.agent, directory, url, '--agent.cluster=agent', f'--agent.scrape-config={config}', *log_flags(logs)) as agent):
        logs.write(args.rate, args.seconds)
        wait_for_lines(url, logs)
        wait_for_series(args, url, 'agent')
        report(lines=logs.written, peak_rss_mib=peak_mib(agent), cpu_s=cpu_seconds(agent), binary_mb=args.agent.stat().st_size / 1e6)


def scrape(args: argparse.Namespace, directory: Path, url: str) -> None:
    """Compare the CPU time of scraping with vmagent's."""
    with (load.targets(directory, args) as config,
          programs.agent(args.agent, directory, url, '--agent.cluster=agent', '--agent.host-metrics=false', f'--agent.scrape-config={config}') as agent,
          programs.vmagent(directory, url, config) as peer):
        pids = {'agent': agent, 'vmagent': peer}
        for name in pids:
            wait_for_series(args, url, name)
        before = {name: cpu_seconds(pid) for name, pid in pids.items()}
        time.sleep(args.seconds)
        used = {name: cpu_seconds(pid) - before[name] for name, pid in pids.items()}
        end = time.time()
        for name, pid in pids.items():
            wait_for(f'later scrapes of {name}', 1, functools.partial(query, url, f'max(timestamp(up{{cluster="{name}"}})) > bool {end + 1}'))
            samples = query(url, f'sum(sum_over_time(scrape_samples_scraped{{cluster="{name}"}}[{args.seconds}s] @ {end}))')
            report(program=name, samples=samples, cpu_s=used[name], cpu_us_per_sample=used[name] * 1e6 / max(samples, 1), peak_rss_mib=peak_mib(pid))


def tail(args: argparse.Namespace, directory: Path, url: str) -> None:
    """Compare the CPU time of tailing with that of rsyslog's imfile."""
    logs = load.PodLogs(directory, args.pods)
    with (programs.agent(args.agent, directory, url, '--agent.host-metrics=false', *log_flags(logs)) as agent,
          programs.rsyslog(directory, logs.directory) as (peer, forwarded)):
        def write(seconds: float) -> dict[int, float]:
            logs.write(args.rate, seconds)
            wait_for_lines(url, logs)
            wait_for('lines of rsyslog', logs.written, forwarded)
            return {pid: cpu_seconds(pid) for pid in (agent, peer)}

        before, warm_up = write(2), logs.written
        after, lines = write(args.seconds), logs.written - warm_up
        for name, pid in ('agent', agent), ('rsyslog', peer):
            used = after[pid] - before[pid]
            report(program=name, lines=lines, cpu_s=used, cpu_us_per_line=used * 1e6 / lines, peak_rss_mib=peak_mib(pid))


def cluster(args: argparse.Namespace, directory: Path, url: str) -> None:
    """Measure a cluster agent's memory by the number of pods, on a new test cluster. Needs root."""
    [proxy], created = launch.free_addresses(1), 0
    with programs.running('kubectl', 'proxy', f'--port={proxy.partition(":")[2]}'):
        wait_for('kubectl proxy', 1, lambda: int(pods.is_reachable(f'http://{proxy}')))
        for size in sorted(args.sizes):
            pods.create(f'http://{proxy}', range(created, size))
            created, name = size, f'pods-{size}'
            with programs.agent(args.agent, directory / name, url, f'--agent.kubeconfig={os.environ["KUBECONFIG"]}', f'--agent.cluster={name}') as agent:
                wait_for('pods', size, functools.partial(query, url, f'count(kube_pod_info{{cluster="{name}", namespace="default"}})'))
                time.sleep(args.seconds)
                wait_for('pods in the history', size, functools.partial(programs.stored_pods, url, name))
                report(pods=size, peak_rss_mib=peak_mib(agent), cpu_s=cpu_seconds(agent))


def on_new_cluster(directory: Path) -> int:
    """Runs this command again on the node of a new cluster."""
    kube = directory / 'kube'
    subprocess.run([KUBE_UP, 'install', kube], stdout=sys.stderr, check=True)
    try:
        subprocess.run([KUBE_UP, 'up', kube], stdout=sys.stderr, check=True)
        return subprocess.run([str(KUBE_UP), 'exec', str(kube), sys.executable, *sys.orig_argv[1:], '--on-node'], check=False).returncode
    finally:
        subprocess.run([KUBE_UP, 'down', kube], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True, metavar='COMMAND')
    for action in node, scrape, tail, cluster, profile:
        command = commands.add_parser(action.__name__, help=action.__doc__, description=action.__doc__)
        command.set_defaults(action=action)
        command.add_argument('--sextant', type=Path, required=True, metavar='BINARY')
        command.add_argument('--agent', type=Path, required=True, metavar='BINARY')
        command.add_argument('--seconds', type=int, default=120, help='how long to measure')
        if action in (node, scrape):
            command.add_argument('--targets', type=int, default=50)
            command.add_argument('--series', type=int, default=1000, help='per target')
            command.add_argument('--interval', type=int, default=15, help='seconds between scrapes')
            command.add_argument('--exporter', choices=['text', 'openmetrics', 'node'], default='text', help='a format, or the real node_exporter')
            command.add_argument('--plain', action='store_true', help='respond without gzip')
            command.add_argument('--churn', type=float, default=0, help='the share of series that each scrape replaces')
            command.add_argument('--relabel', action='store_true', help='apply three metric relabelling rules')
        if action in (node, tail):
            command.add_argument('--pods', type=int, default=110)
            command.add_argument('--rate', type=int, default=5000, help='lines per second')
        if action is cluster:
            command.add_argument('--sizes', type=int, nargs='+', default=[1000, 10000], help='numbers of pods')
            command.add_argument('--on-node', action='store_true', help=argparse.SUPPRESS)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix='sextant-agent-') as directory:
        if args.action is cluster and not args.on_node:
            sys.exit(on_new_cluster(Path(directory)))
        with launch.start(args.sextant) as backend:
            args.action(args, Path(directory), backend.url)


if __name__ == '__main__':
    main()
