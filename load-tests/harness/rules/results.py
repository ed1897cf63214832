"""Collects the series and alerts of rules from each program, and compares them."""
import json
import math
import re
import subprocess
from pathlib import Path
from typing import Any

from harness.rules.servers import Server
from harness.rules.workload import Labels, Series

# Values by what they describe: a time, and labels or annotations.
Results = dict[tuple[str, frozenset[tuple[str, str]]], float]

WRITTEN = '{__name__=~".*:.*|ALERTS.*"}'
STRING = r'"(?:\\.|[^"\\])*"'
LABELS = rf'\{{(?:[^"}}]|{STRING})*\}}'
SAMPLE = re.compile(rf'([\w:]*)({LABELS})? ([-+]?(?:[0-9][-+.0-9Ee]*|Inf)|NaN)(?=,|$)', re.MULTILINE)
ALERT = re.compile(rf'(\{{alertname=(?:[^"}}]|{STRING})*\}})((?:\s*Annotations:{LABELS})|(?:\s*\w+: {STRING})*)')
TIMES = ['15m', '1h']


def pairs(text: str) -> Labels:
    return {name: json.loads(value) for name, value in re.findall(rf'(\w+)(?:=|: )({STRING})', text)}


def write_unit_test(directory: Path, groups: list[dict[str, Any]], series: list[Series]) -> Path:
    """A test that expects nothing, so that its failures list every series and alert."""
    def notation(one: Series) -> dict[str, str]:
        labels = ','.join(f'{name}={json.dumps(value)}' for name, value in one.labels.items())
        return {'series': f'{{{labels}}}', 'values': f'{one.base!r}+{one.per_second * 30!r}x120'}

    alerts = sorted({rule['alert'] for group in groups for rule in group['rules'] if 'alert' in rule})
    recording_first = sorted(groups, key=lambda group: 'alert' in group['rules'][0])
    test = {'interval': '30s', 'input_series': [notation(one) for one in series],
            'alert_rule_test': [{'eval_time': TIMES[-1], 'alertname': name} for name in alerts],
            'promql_expr_test': [{'eval_time': time, 'expr': WRITTEN} for time in TIMES]}
    (directory / 'rules.yml').write_text(json.dumps({'groups': groups}))
    (directory / 'test.yml').write_text(json.dumps({'rule_files': ['rules.yml'], 'evaluation_interval': TIMES[0], 'tests': [test],
                                                    'group_eval_order': [group['name'] for group in recording_first]}))
    return directory / 'test.yml'


def of_unit_test(*command: object) -> Results:
    output = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False).stderr
    alerts, *samples = re.split(r'\{__name__=~.*', output)
    if len(samples) != len(TIMES):
        raise SystemExit(f'{command[0]}: {output[:2000]}')
    results: Results = {}
    for labels, annotations in ALERT.findall(alerts):
        results['alert', frozenset([*pairs(labels).items(), *((f'@{name}', text) for name, text in pairs(annotations).items())])] = 1
    for time, text in zip(TIMES, samples, strict=True):
        for name, labels, value in SAMPLE.findall(text):
            results[time, frozenset(({'__name__': name} | pairs(labels)).items())] = float(value)
    return results


def of_server(server: Server) -> Results:
    results: Results = {('alert', frozenset((alert['labels'] | {'@state': alert['state']}).items())): 1 for alert in server.get('alerts')['alerts']}
    for series in server.get('query', query=WRITTEN)['result']:
        # The servers first evaluate a group at different times.
        is_time = series['metric']['__name__'] == 'ALERTS_FOR_STATE'
        results['now', frozenset(series['metric'].items())] = 1 if is_time else float(series['value'][1])
    return results


def differences(ours: Results, theirs: Results, tolerance: float) -> list[str]:
    def is_same(a: float | None, b: float | None) -> bool:
        return a is not None and b is not None and (math.isclose(a, b, rel_tol=tolerance, abs_tol=1e-9) or (math.isnan(a) and math.isnan(b)))

    keys = (key for key in ours.keys() | theirs.keys() if not is_same(ours.get(key), theirs.get(key)))
    return sorted(f'{key[0]} {dict(sorted(key[1]))}: Sextant {ours.get(key)}, Prometheus {theirs.get(key)}' for key in keys)


def silent_rules(groups: list[dict[str, Any]], results: Results) -> list[str]:
    """The rules with whose name and labels there is no result."""
    def labels(rule: dict[str, Any]) -> set[tuple[str, str]]:
        return {*rule.get('labels', {}).items(), ('alertname', rule['alert']) if 'alert' in rule else ('__name__', rule['record'])}

    rules = [(rule.get('alert') or rule['record'], labels(rule)) for group in groups for rule in group['rules']]
    return [name for name, wanted in rules if not any(wanted <= found for _, found in results)]
