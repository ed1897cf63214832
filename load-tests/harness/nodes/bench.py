"""Runs the chart beside a Prometheus on three nodes of the test cluster, while nodes come and go. See load-tests/results/nodes.md."""
import argparse
import os
import sys
import time
from pathlib import Path

from harness.incidents.node import KUBE_UP
from harness.nodes import release, stack
from harness.nodes.cluster import Cluster
from harness.nodes.judge import Judge
from harness.nodes.phases import PHASES, settle
from harness.programs import report

# A page that a harmless event has caused comes no later.
QUIET_SECONDS = 300

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument('--sextant', type=Path, required=True)
parser.add_argument('--agent', type=Path, required=True)
parser.add_argument('--only', type=lambda names: names.split(','), default=list(PHASES), help=f'some of {",".join(PHASES)}, in any order')
parser.add_argument('--patience', type=float, default=420, help='seconds that each check may take to hold')
parser.add_argument('--objects', type=Path, nargs='+', default=[], help='files with more monitors and rules, which replace those of the same name')
parser.add_argument('--set', action='append', default=[], metavar='KEY=VALUE', help="a value of the chart besides the guide's")
parser.add_argument('directory', type=Path, help="for Prometheus' files and the notifications; must not exist")
args = parser.parse_args()
if unknown := set(args.only) - set(PHASES):
    parser.error(f'unknown phases: {", ".join(unknown)}')
if not (home := os.environ.get('SEXTANT_TEST_CLUSTER')):
    parser.error('SEXTANT_TEST_CLUSTER must name the directory of a new test cluster with three nodes')
# Only there do kubectl, Prometheus and the faults reach the test cluster and nothing else.
if not Path(home, 'etc/resolv.conf').samefile('/etc/resolv.conf'):
    os.execv(KUBE_UP, [str(KUBE_UP), 'beside', home, sys.executable, *sys.orig_argv[1:]])

cluster, directory = Cluster(), args.directory.absolute()
if cluster.nodes() != ['node-1', 'node-2', 'node-3']:
    parser.error('start the test cluster with KUBE_NODES=3')
directory.mkdir(parents=True)
with stack.running(cluster, directory, args.objects) as prometheus, release.receiving(directory / 'notifications.jsonl') as inbox:
    since = time.time()
    release.install(cluster, [args.sextant, args.agent], inbox, directory, args.set)
    judge = Judge(args.sextant, prometheus, inbox, args.patience)
    settle(cluster, judge)
    judge.review(since, excused=judge.firing_at_start())
    judge.fail(*(f'the installation paged: {page["commonLabels"]}' for page in judge.pages(since)))
    since = time.time()
    for name in args.only:
        failures, began = len(judge.failures), time.time()
        figures = PHASES[name](cluster, judge)
        if name == args.only[-1] and 'lost' not in figures:
            time.sleep(max(0, began + min(QUIET_SECONDS, args.patience) - time.time()))
        pages = [[alert['labels'] for alert in page['alerts']] for page in judge.pages(since)]
        if [{labels.get('node') for labels in page} for page in pages] != ([{figures['lost']}] if 'lost' in figures else []):
            judge.fail(f'the pages were {pages}')
        judge.review(since)
        since = time.time()
        report(phase=name, seconds=round(since - began), pages=len(pages), failures=len(judge.failures) - failures, **figures, equal=judge.equal)
sys.exit(bool(judge.failures))
