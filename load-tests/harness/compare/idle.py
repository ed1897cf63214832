"""Prints the CPU that an empty cluster and an empty single process take; see load-tests/results/cluster.md."""
import argparse
import time
from pathlib import Path

from harness import programs
from harness.compare import servers

# Processes poll the shards less often after a quiet minute.
WARM_UP_SECONDS = 70


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('build', type=Path, help='the binary to measure')
    parser.add_argument('--tools', type=Path, help='the directory of xtask (default: that of the build)')
    parser.add_argument('--seconds', type=float, default=60)
    args = parser.parse_args()
    xtask = (args.tools or args.build.absolute().parent) / 'xtask'
    with servers.sextant(args.build) as one, servers.replicated(xtask, args.build, '--rulers=2') as cluster:
        groups = {'one process': one.pids, 'cluster': cluster.pids} | cluster.by_role
        time.sleep(WARM_UP_SECONDS)
        before = {pid: programs.cpu_seconds(pid) for pid in one.pids + cluster.pids}
        time.sleep(args.seconds)
        used = {pid: programs.cpu_seconds(pid) - seconds for pid, seconds in before.items()}
    print('| | processes | millicores |\n|---|--:|--:|')
    for name, pids in groups.items():
        print(f'| {name} | {len(pids)} | {sum(used[pid] for pid in pids) * 1000 / args.seconds:.1f} |')


if __name__ == '__main__':
    main()
