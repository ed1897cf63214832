// The evidence of an incident, and the changes around it, for other views to embed.

import { rankedChanges } from '../../api/changes';
import { useFetch } from '../../api/useFetch';
import { Async, Empty, Notice } from '../../components/Async';
import { LinkButton } from '../../components/Button';
import { Panel } from '../../components/Panel';
import { formatTime } from '../../lib/format';
import { ChangeList, likelyCause } from './ChangeList';
import { EvidenceLinks } from './EvidenceLinks';
import { incidentLink, type Incident } from './incident';

interface Props {
  /** For an alert, `incidentOf({ labels, since, annotations })`. */
  incident: Incident;
  /** How far to search on each side. */
  window?: string;
  /** Shows all changes instead of the best three and a link to the rest. */
  all?: boolean;
}

/** It uses the URL parameter `change`. */
export function WhatChanged({ incident, window = '1h', all }: Props) {
  const { around, workload } = incident;
  // The API would read a name with a slash as a kind and a name.
  const scope = { ...incident, workload: /^[^/]+(\/[^/]+)?$/.test(workload ?? '') ? workload : undefined };
  const found = useFetch(
    [scope, window],
    ({ signal }) => rankedChanges(signal, scope, { around, window, limit: 100 }),
    { timeless: true },
  );
  const ended = found.error ?? found.cancelled;
  const cause = found.data ? (likelyCause(found.data.changes)?.time ?? null) : ended ? null : undefined;
  const more = !all && (
    <LinkButton quiet icon="changes" to={incidentLink(incident)}>
      All changes
    </LinkButton>
  );
  return (
    <div className="stack">
      {workload && <EvidenceLinks incident={{ ...incident, workload }} cause={cause} />}
      <Panel
        title="What changed"
        note={`Around ${formatTime(around)}, the likeliest cause first`}
        actions={more}
        flush
      >
        <Async
          of={found}
          isEmpty={({ changes }) => changes.length === 0}
          empty={<Empty title={`No changes to Kubernetes objects within ${window}`} />}
        >
          {({ changes, warnings }) => (
            <>
              {all && warnings.length > 0 && <Notice tone="warning">{warnings.join('\n')}</Notice>}
              <ChangeList
                label="Ranked changes"
                entries={all ? changes : changes.slice(0, 3)}
                around={around}
              />
            </>
          )}
        </Async>
      </Panel>
    </div>
  );
}
