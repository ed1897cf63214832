"""Holds Sextant's targets, series, alerts and notifications against Prometheus."""
import json
import subprocess
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any

from harness.incidents.node import Json
from harness.nodes.release import URL, Inbox

Labels = frozenset[tuple[str, str]]
# Sextant adds these to say where a series is from.
ORIGIN = {'cluster', 'sextant_cluster'}
OWN_JOBS = {'sextant', 'sextant-agent'}
# Agents add these to kube-state-metrics' job, because that exporter lacks them.
OWN_FAMILIES = 'kube_controllerrevision_number|kube_.+_objective'
# The scrapes are at other moments, so a shorter alert may be missing on either side.
LASTING_EVALUATIONS = 5
# A target may be down for fewer scrapes on only one side, as when its pod starts.
LASTING_SCRAPES = 3
POLL_SECONDS = 15
# A scrape, an evaluation and the allowance for late data.
RULES_LAG_SECONDS = 75
SHOWN_MAX = 8


def get(url: str, **parameters: object) -> Any:
    with urllib.request.urlopen(f'{url}?{urllib.parse.urlencode(parameters)}', timeout=60) as response:
        return json.load(response)['data']


def query(url: str, expression: str) -> list[Json]:
    return list(get(f'{url}/api/v1/query', query=expression)['result'])


def identity(labels: dict[str, str], *ignored: str) -> Labels:
    return frozenset((name, value) for name, value in labels.items() if name not in ORIGIN and name not in ignored)


def some(what: str, all_labels: set[Labels]) -> list[str]:
    lines = sorted(f'{what}: {dict(sorted(labels))}' for labels in all_labels)
    return lines[:SHOWN_MAX] + ([f'{what}: {len(lines) - SHOWN_MAX} more'] if len(lines) > SHOWN_MAX else [])


class Judge:
    def __init__(self, sextant: Path, prometheus: str, inbox: Inbox, patience: float) -> None:
        self.sextant, self.prometheus, self.inbox, self.patience = sextant, prometheus, inbox, patience
        self.failures: list[str] = []
        # What was equal in the last comparison.
        self.equal: dict[str, int] = {}

    def fail(self, *problems: str) -> None:
        for problem in problems:
            print(f'FAILED: {problem}', flush=True)
        self.failures += problems

    def eventually(self, *checks: Callable[[], list[str]]) -> bool:
        """Waits until no check finds a problem. The run goes on after a failure, so that one run shows all faults."""
        def problems(check: Callable[[], list[str]]) -> list[str]:
            try:
                return check()
            except OSError as error:
                return [str(error)]

        deadline, last = time.monotonic() + self.patience, ''
        while time.monotonic() < deadline:
            if not (found := next(filter(None, map(problems, checks)), [])):
                return True
            if found[0] != last:
                print(f'{time.strftime("%T")} waiting: {(last := found[0])}', flush=True)
            time.sleep(POLL_SECONDS)
        found = [problem for check in checks for problem in problems(check)]
        self.fail(*found)
        return not found

    def agree(self, *expected: str) -> None:
        """Waits until both sides are equal at one time, at which each expression has a result in Prometheus."""
        def unmet() -> list[str]:
            return [f'Prometheus has no {expression}' for expression in expected if not query(self.prometheus, expression)]
        # The cheapest come first.
        self.eventually(unmet, self.notified, self.series, self.compared)

    def wait_for_rules(self) -> None:
        """`migrate compare` spends minutes on a recording that differs, even if one side is only an evaluation behind."""
        def results(url: str) -> dict[Labels, float]:
            found = query(url, '{__name__=~".*:.*", __name__!~"sextant.*"}')
            return {identity(series['metric']): float(series['value'][1]) for series in found}

        deadline = time.monotonic() + RULES_LAG_SECONDS
        while results(self.prometheus) != results(URL) and time.monotonic() < deadline:
            time.sleep(2)

    def compared(self) -> list[str]:
        self.wait_for_rules()
        done = subprocess.run([str(self.sextant), 'migrate', 'compare', f'--source={self.prometheus}', f'--url={URL}', '--json'],
                              capture_output=True, text=True, check=False)
        if not done.stdout:
            return [f'migrate compare: {done.stderr.strip()}']
        report, problems = json.loads(done.stdout), []
        for section in 'targets', 'rules', 'recordings', 'alerts':
            self.equal[section] = report[section]['equal']
            self.equal[f'{section}_explained'] = len(report[section].get('explained', []))
            if found := report[section]['differences'] + report[section]['errors']:
                problems.append(f'{section}: {report[section]["equal"]} equal, {len(found)} different, such as {found[0]}')
                problems += [f'{section}: {json.dumps(each)}' for each in found[1:SHOWN_MAX]]
        return (problems or [done.stdout]) if done.returncode else []

    def series(self) -> list[str]:
        """Every series of Prometheus' jobs, which `migrate compare` sees only through rules."""
        jobs = '|'.join({series['metric']['job'] for series in query(self.prometheus, 'up')})
        selector = f'{{job=~"{jobs}", __name__!~"ALERTS.*|{OWN_FAMILIES}"}}'
        theirs, ours = ({identity(series['metric']) for series in query(url, selector)} for url in (self.prometheus, URL))
        self.equal['series'] = len(theirs & ours)
        problems = []
        for side, url, extra in ('Prometheus', self.prometheus, theirs - ours), ('Sextant', URL, ours - theirs):
            # Components add series all the time, which the other side gets with its next scrape.
            if extra:
                problems += some(f'a series only in {side}', extra & {identity(series['metric']) for series in query(url, f'{selector} offset 45s')})
        return problems

    def outliving(self) -> list[str]:
        """A target that is down has no series. `series` would wait until the lookback hides them."""
        down = 'max by (job, instance) (max_over_time(up[90s])) == 0'
        found = query(URL, f'count by (job, instance) ({{__name__=~"shop_workers|node_load1|kubelet_running_pods"}}) and {down}')
        return some('a target is down, but its series go on', {identity(series['metric']) for series in found})

    def alerts(self, expression: str) -> set[Labels]:
        return {identity(series['metric'], '__name__', 'alertstate') for series in query(self.prometheus, expression)}

    def received(self, since: float = 0) -> list[tuple[Labels, str]]:
        """The status of each notified alert that has a rule in Prometheus, oldest first."""
        names = {rule['name'] for group in get(f'{self.prometheus}/api/v1/rules')['groups'] for rule in group['rules']}
        alerts = [alert for each in self.inbox.notifications if each['time'] >= since for alert in each['alerts']]
        # The rules also see Sextant's own pods, which Prometheus does not scrape.
        alerts = [alert for alert in alerts if alert['labels'].get('job') not in OWN_JOBS]
        return [(identity(alert['labels']), alert['status']) for alert in alerts if alert['labels']['alertname'] in names]

    def notified(self) -> list[str]:
        """The receivers must believe that just those alerts fire which do in Prometheus."""
        firing = self.alerts('ALERTS{alertstate="firing"}')
        told = {labels for labels, status in dict(self.received()).items() if status == 'firing'}
        self.equal['notified'] = len(firing & told)
        return some('not notified', firing - told) + some('notified, but not firing in Prometheus', told - firing)

    def review(self, since: float, excused: Collection[str] = ()) -> None:
        """What was notified and stored between the comparisons."""
        seconds = round(time.time() - since) + 1
        told = {labels for labels, status in self.received() if status == 'firing'}
        lasting = self.alerts(f'count_over_time(ALERTS{{alertstate="firing"}}[{seconds}s]) >= {LASTING_EVALUATIONS}')
        self.fail(*some('never notified', lasting - told))
        lately = {labels for labels, status in self.received(since) if status == 'firing' and dict(labels)['alertname'] not in excused}
        self.fail(*some('never an alert in Prometheus', lately - self.alerts('count_over_time(ALERTS[1d])')))
        unbroken = self.alerts(f'ALERTS_FOR_STATE < {since - 120}')
        self.fail(*some('resolved, but never in Prometheus', unbroken & {labels for labels, status in self.received(since) if status == 'resolved'}))
        failed = f'count_over_time(up[{seconds}s]) - sum_over_time(up[{seconds}s])'
        down = {identity(series['metric']) for series in query(URL, f'{failed} >= {LASTING_SCRAPES}')}
        self.fail(*some('down, but never in Prometheus', down & self.alerts(f'{failed} == 0')))

    def firing_at_start(self) -> set[str]:
        """The alerts that a new Prometheus also sends before its first scrapes, although its `ALERTS` never has them."""
        rules = [rule for group in get(f'{self.prometheus}/api/v1/rules', type='alert')['groups'] for rule in group['rules']]
        return {rule['name'] for rule in rules if not rule['duration'] and get(f'{self.prometheus}/api/v1/query', query=rule['query'], time=0)['result']}

    def pages(self, since: float) -> list[Json]:
        """The notifications to the pager that have a new alert."""
        pages, known = [], set[tuple[Labels, str]]()
        for each in self.inbox.notifications:
            firing = {(identity(alert['labels']), alert['startsAt']) for alert in each['alerts'] if alert['status'] == 'firing'}
            if each['receiver'] == 'pager' and firing - known and each['time'] >= since:
                pages.append(each)
            known |= firing
        return pages

    def diagnosed(self, node: str) -> list[str]:
        findings = get(f'{URL}/api/v1/diagnosis')['findings']
        if findings and (findings[0]['object']['kind'], findings[0]['object']['name']) == ('Node', node):
            return []
        return [f'the diagnosis does not lead with {node}: {[finding["summary"] for finding in findings]}']
