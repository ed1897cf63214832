// Pieces that the tabs share.

import { useAccess } from '../../api/session';
import { Empty, Notice } from '../../components/Async';
import { Badge, Facts, type Tone } from '../../components/Badge';
import { SearchInput } from '../../components/Form';
import { ExternalLink } from '../../components/Link';
import type { Labels } from '../../lib/quote';
import { useParam } from '../../lib/router';
import { alertTone, severityOf } from '../../lib/severity';
import { isAbsent, type Active } from './active';

const STATE_TONES: Record<string, Tone> = { firing: 'danger', pending: 'warning', resolved: 'ok' };

export function StateBadge({ state }: { state: string }) {
  return <Badge tone={STATE_TONES[state]}>{state}</Badge>;
}

export function Severity({ labels }: { labels: Labels }) {
  const severity = severityOf(labels);
  return severity ? (
    <span className={`small truncate toned tone-${alertTone(labels)}`}>{severity}</span>
  ) : null;
}

/** The text, which is a link if it is a web address. */
export function Linked({ text }: { text: string }) {
  return /^https?:\/\/\S+$/i.test(text) ? <ExternalLink url={text}>{text}</ExternalLink> : text;
}

export function Annotations({ annotations }: { annotations: Labels }) {
  const facts = Object.entries(annotations).map(([name, text]) => [
    name,
    <span className="alerts-text">
      <Linked text={text} />
    </span>,
  ]);
  return facts.length > 0 && <Facts facts={Object.fromEntries(facts)} />;
}

export function FilterInput() {
  const [filter, setFilter] = useParam('filter');
  return (
    <span className="alerts-filter grow">
      <SearchInput label="Filter by text or matchers" value={filter} onChange={setFilter} />
    </span>
  );
}

/** Why the user cannot change silences or rules, if so. */
export function useRefusal(what: 'silences' | 'rules' | 'receivers'): string | undefined {
  const [tenant] = useParam('tenant');
  const needed = what === 'silences' ? 'write' : 'admin';
  if (useAccess(needed) === undefined)
    return `Changing ${what} needs the permission "${needed}", which your credential lacks.`;
  return tenant.includes('|') ? `Choose one tenant to change ${what}.` : undefined;
}

export const NO_RULER = (
  <Empty
    title="This process does not run the ruler"
    config="sextant ruler --cluster.peers PEERS --object-store URL"
  >
    Alerts, rules and silences belong to that role. In a cluster, open the UI through a proxy that sends
    /alertmanager and the ruler APIs to a ruler, and the rest to a querier.
  </Empty>
);

/** Says what is missing if only one of the two sources responded. */
export function Gaps({ rulerError, managerError }: Active) {
  if (rulerError && !isAbsent(rulerError))
    return <Notice tone="warning">Pending alerts are missing: {rulerError.message}</Notice>;
  if (!managerError) return null;
  const reason = isAbsent(managerError)
    ? 'this process does not serve the Alertmanager. Use a querier without querier.read_only.'
    : managerError.message;
  return <Notice tone="warning">Silences and posted alerts are missing: {reason}</Notice>;
}
