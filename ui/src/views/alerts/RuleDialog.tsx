// One rule: its health, its definition, and its deletion.

import { useState } from 'react';
import { useAccess } from '../../api/session';
import { Code, Notice } from '../../components/Async';
import { Facts } from '../../components/Badge';
import { Button, LinkButton } from '../../components/Button';
import { Dialog } from '../../components/Dialog';
import { formatAgo, formatCount, formatValue } from '../../lib/format';
import { explore, links } from '../../lib/links';
import { matcher, type Labels } from '../../lib/quote';
import { refresh } from '../../lib/range';
import { durationText } from '../../lib/time';
import { editLink } from './draft';
import { useRefusal } from './parts';
import { languageOf, type Rule, type RuleGroup } from './rules';
import { deleteRule, findStored, toYaml, type StoredGroup } from './ruleStore';

export type Listed = Rule & { group: RuleGroup; index: number };

function definition(rule: Rule): object {
  const duration = (seconds = 0) => (seconds > 0 ? durationText(seconds * 1000) : undefined);
  const filled = (map: Labels = {}) => (Object.keys(map).length > 0 ? map : undefined);
  return {
    [rule.type === 'alerting' ? 'alert' : 'record']: rule.name,
    expr: rule.query,
    language: rule.language,
    for: duration(rule.duration),
    keep_firing_for: duration(rule.keepFiringFor),
    labels: filled(rule.labels),
    annotations: filled(rule.annotations),
  };
}

function origin({ file }: RuleGroup): string {
  if (file.startsWith('builtin/'))
    return 'It is built in. To change it or turn it off, add an entry to ruler.tuning.';
  return `To change it, edit its ${file.startsWith('kubernetes/') ? 'PrometheusRule' : 'file'}.`;
}

interface Props {
  rule: Listed;
  /** `null` if this process lacks the ruler APIs. */
  stored: StoredGroup[] | null | undefined;
  onClose: () => void;
}

export function RuleDialog({ rule, stored, onClose }: Props) {
  const [confirming, setConfirming] = useState(false);
  const refusal = useRefusal('rules');
  const { name, group, alerts = [] } = rule;
  const source = useAccess('read') ? 'Its owner is outside your scope.' : origin(group);
  const place = stored ? findStored(stored, group) : undefined;
  const written = place?.rules[rule.index];
  if (confirming && place && written) {
    const run = async (): Promise<void> => {
      await deleteRule(place, written);
      onClose();
      refresh();
    };
    return (
      <Dialog
        key="delete"
        title={`Delete ${name}?`}
        onClose={() => setConfirming(false)}
        submit={{ label: 'Delete', danger: true, run }}
      >
        <p>Its alerts are resolved. The other rules of its group stay.</p>
      </Dialog>
    );
  }
  const lastRun = `${formatAgo(Date.parse(rule.lastEvaluation))}, in ${formatValue(rule.evaluationTime, 's')}`;
  const obstacle =
    refusal ?? (stored === null ? 'Only a ruler can change rules.' : stored && !written && source);
  return (
    <Dialog wide title={name} onClose={onClose}>
      {rule.warning && <Notice tone="warning">{rule.warning}</Notice>}
      {rule.lastError && <Notice tone="danger">{rule.lastError}</Notice>}
      <Facts
        facts={{
          Namespace: group.file,
          Group: `${group.name}, every ${durationText(group.interval * 1000)}`,
          'Last run': rule.health === 'unknown' ? 'Not yet' : lastRun,
        }}
      />
      <div className="alerts-yaml">
        <Code>{toYaml(written ?? definition(rule))}</Code>
      </div>
      <div className="toolbar">
        <LinkButton icon="explore" to={explore(languageOf(rule.language), rule.query)}>
          Explore
        </LinkButton>
        {alerts.length > 0 && (
          <LinkButton icon="alerts" to={links.alerts({ filter: matcher('alertname', name) })}>
            {formatCount(alerts.length, 'alert')}
          </LinkButton>
        )}
        <span className="grow" />
        <span className="muted small">{obstacle}</span>
        {place && written && (
          <LinkButton icon="edit" to={editLink(place, written, languageOf(rule.language))}>
            Edit
          </LinkButton>
        )}
        <Button danger icon="trash" disabled={!written} onClick={() => setConfirming(true)}>
          Delete
        </Button>
      </div>
    </Dialog>
  );
}
