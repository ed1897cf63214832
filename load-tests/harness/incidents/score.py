"""Serves a copy of a recording, requests the diagnosis of each case at its time, and prints the score as Markdown."""
import json
import shutil
import tempfile
import urllib.parse
import urllib.request
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from harness import launch
from harness.incidents.node import Json

# An alert has a `likely_cause` if the best finding about its workload is this sure.
LIKELY = 0.7
ALERTING = 'web', 'orders', 'stock'


class Verdict(NamedTuple):
    case: Json
    first: bool
    category: bool
    change: bool
    likely: bool
    found: list[Json]
    wrong: list[Json]
    while_healthy: list[Json]

    @property
    def right(self) -> bool:
        return self.category and self.change and not self.wrong and not self.while_healthy


def name(reference: Json) -> str:
    return f'{reference["kind"]}/{reference["name"]}'


def names(finding: Json, fault: Json, case: Json) -> bool:
    return name(finding['object']) in fault['objects'] and finding['object'].get('namespace') in (case['namespace'], 'kube-system', '', None)


def guilty(change: Json | None, fault: Json, case: Json) -> bool:
    # The same object may have had a harmless change before. Kubernetes rounds times down to seconds.
    return change is not None and name(change) in fault['changes'] and datetime.fromisoformat(change['time']).timestamp() > case['start'] - 1


def judge(url: str, case: Json, responses: Path | None) -> Verdict:
    def findings(at: float, **scope: str) -> list[Json]:
        query = {'namespace': case['namespace'], 'at': int(at), 'timeout': '1m', 'snapshot': json.dumps(bool(responses)), **scope}
        with urllib.request.urlopen(f'{url}/api/v1/diagnosis?{urllib.parse.urlencode(query)}', timeout=90) as response:
            body = response.read()
        if responses:
            responses.mkdir(parents=True, exist_ok=True)
            (responses / f'{case["name"]}{at - case["start"]:+.0f}s{scope.get("workload", "")}.json').write_bytes(body)
        return list(json.loads(body)['data']['findings'])

    truth, start, end = case['truth'], case['start'], case['at']
    healthy = [start - 1] if truth else [start + (end - start) * share for share in (0, 0.1, 0.25, 0.5, 1)]
    found = findings(end) if truth else []
    best = found[:1] + [finding for workload in ALERTING if truth for finding in findings(end, workload=workload)[:1]]
    likely = [finding for finding in best if finding['confidence'] >= LIKELY]
    matches = [(fault, [finding for finding in found[:len(truth)] if names(finding, fault, case)]) for fault in truth]
    return Verdict(
        case, found=found, likely=bool(likely),
        first=all(own for _, own in matches),
        category=all(any(finding['category'] in fault['categories'] for finding in own) for fault, own in matches),
        change=all(any(guilty(finding['change'], fault, case) for finding in own) for fault, own in matches if fault['changes']),
        wrong=[finding for finding in likely if not any(
            names(finding, fault, case) and (not finding['change'] or guilty(finding['change'], fault, case)) for fault in truth)],
        while_healthy=[finding for at in healthy for finding in findings(at)])


def describe(findings: list[Json]) -> str:
    return '; '.join(dict.fromkeys(
        f'{name(each["object"])} {each["category"]} {each["confidence"]}' + (f' after {name(each["change"])}' if each['change'] else '') for each in findings))


def report(verdicts: list[Verdict]) -> None:
    print('| case | first | category | findings | wrong likely cause | findings while healthy |\n|---|---|---|---|---|---|')
    for v in sorted(verdicts, key=lambda v: (v.case['group'], v.case['name'])):
        marks = [('yes' if right else '**no**') if v.case['truth'] else '' for right in (v.first, v.category)]
        print('|', ' | '.join([v.case['name'], *marks, *map(describe, (v.found, v.wrong, v.while_healthy))]), '|')
    incidents = [v for v in verdicts if v.case['truth']]
    print('\n| figure | cases |\n|---|--:|')
    for figure, values in {
        'true cause first': [v.first for v in incidents],
        **{f'true cause first, {group}': [v.first for v in incidents if v.case['group'] == group] for group in ('change', 'no change', 'two faults')},
        'with the right category': [v.category for v in incidents],
        'with the guilty change': [v.change for v in incidents if any(fault['changes'] for fault in v.case['truth'])],
        'any likely cause': [v.likely for v in incidents],
        'a wrong likely cause': [bool(v.wrong) for v in incidents],
        'findings in a control': [bool(v.while_healthy) for v in verdicts if not v.case['truth']],
        'findings before the fault': [bool(v.while_healthy) for v in incidents],
    }.items():
        print(f'| {figure} | {sum(values)} of {len(values)} |')
    # CI does not keep its recording, so the log must explain a mistake.
    for v in verdicts:
        if not v.right:
            print(f'\n{v.case["name"]}:', *dict.fromkeys(each['summary'] for each in v.found + v.wrong + v.while_healthy), sep='\n- ')


def score(sextant: Path, directories: list[Path], only: list[str], responses: Path | None) -> bool:
    """Returns whether all cases were valid and diagnosed correctly."""
    verdicts: dict[str, Verdict] = {}
    invalid: dict[str, str] = {}
    for directory in directories:
        with tempfile.TemporaryDirectory() as temporary:
            data = shutil.copytree(directory / 'data', Path(temporary, 'data'))
            with launch.start(sextant, '--ruler.builtin-rules=false', data=data) as backend:
                for case in map(json.loads, (directory / 'cases.jsonl').read_text().splitlines()):
                    if case['name'] in verdicts or (only and case['name'] not in only):
                        continue
                    if 'invalid' in case:
                        invalid[case['name']] = case['invalid']
                    else:
                        invalid.pop(case['name'], None)
                        verdicts[case['name']] = judge(backend.url, case, responses)
    report(list(verdicts.values()))
    for case, reason in invalid.items():
        print(f'\n{case} was not scored: {reason}')
    return bool(verdicts) and not invalid and all(v.right for v in verdicts.values())
