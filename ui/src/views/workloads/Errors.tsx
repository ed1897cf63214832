// The kinds of errors in the time range. Their first time, release and share of the budget come from a slower search of 30 days.

import type { ReactNode } from 'react';
import { useFetch } from '../../api/useFetch';
import { Async, Code, Empty, ErrorNotice, Notice } from '../../components/Async';
import { Ago, Badge, Facts } from '../../components/Badge';
import { Link } from '../../components/Link';
import { Panel } from '../../components/Panel';
import { formatCount, formatTime } from '../../lib/format';
import { links } from '../../lib/links';
import { around, traceLink } from '../../lib/related';
import { useParam } from '../../lib/router';
import { SECOND } from '../../lib/time';
import { periodOf } from '../objectives/budget';
import {
  groupId,
  loadErrors,
  loadErrorsOfPeriod,
  releaseTitle,
  type DatedGroup,
  type ErrorGroup,
} from './history';
import { logQuery, subjectLink, type Resolved } from './subject';

const SOURCES = { exception: 'Exception', span: 'Failed span', log: 'Log line' };

export function Warnings({ warnings = [] }: { warnings?: string[] }) {
  return warnings.length > 0 && <Notice tone="warning">{[...new Set(warnings)].join('\n')}</Notice>;
}

const sinceText = ({ release, absent_before_release: isNew }: DatedGroup): string | null =>
  release && releaseTitle(release) + (isNew ? '' : ' or earlier');

function factsOfPeriod(of: Resolved, past: DatedGroup): Record<string, ReactNode> {
  const from = formatTime(Date.parse(past.searched_from));
  return {
    'First seen': `${formatTime(Date.parse(past.first))}, in data from ${from} on`,
    'Since release': past.release ? (
      <Link to={subjectLink(of, { tab: 'releases', release: past.release.time })}>{sinceText(past)}</Link>
    ) : of.matches.length > 1 ? undefined : (
      'Older than any release on record in these 30 days'
    ),
    'In 30 days': formatCount(past.count, 'time'),
    Took: past.took && <Link to={subjectLink(of, { tab: 'objectives' })}>{past.took}</Link>,
  };
}

export function ErrorItem({ of, group, past }: { of: Resolved; group: ErrorGroup; past?: DatedGroup }) {
  const { signature, example, count } = group;
  const last = Date.parse(group.last);
  const notes = past ? [past.release && `since ${sinceText(past)}`, past.took] : [];
  const source = example.trace_id ? (
    <Link to={traceLink(example.trace_id)}>Open the trace</Link>
  ) : (
    <Link
      to={links.logs({
        query: logQuery(of),
        wrap: true,
        ...around({ from: last - 10 * SECOND, to: last }, 1),
      })}
    >
      Open the logs
    </Link>
  );
  return (
    <details className="workloads-error" open={(past ?? group).matches}>
      <summary>
        <Badge tone={group.failed_requests > 0 ? 'danger' : 'neutral'}>{SOURCES[signature.source]}</Badge>{' '}
        <strong>{signature.title || 'Without a message'}</strong>
        {signature.frames[0] && <code className="muted"> in {signature.frames[0]}</code>}
        <div className="small muted">
          {[formatCount(count, 'time'), ...notes].filter(Boolean).join(' · ')}
          {past && (
            <>
              {' '}
              · first <Ago time={Date.parse(past.first)} />
            </>
          )}
        </div>
      </summary>
      <div className="stack">
        <Facts
          facts={{
            ...(past && factsOfPeriod(of, past)),
            'Last seen': formatTime(last),
            Pod: example.pod,
            Span: example.span,
            Example: source,
          }}
        />
        {(example.text || example.stack) && (
          <Code>{[example.text, example.stack].filter(Boolean).join('\n')}</Code>
        )}
      </div>
    </details>
  );
}

export function Errors({ of }: { of: Resolved }) {
  const [trace] = useParam('trace');
  const [line] = useParam('line');
  const wanted = { trace_id: trace, line };
  const found = useFetch([of, wanted], ({ signal, range }) =>
    loadErrors({ signal, range: { ...range, from: Math.max(range.from, periodOf(range).from) } }, of, wanted),
  );
  const period = useFetch([of, wanted], (context) => loadErrorsOfPeriod(context, of, wanted));
  const past = new Map(period.data?.data.map((group) => [groupId(group), group]));
  const recent = new Map(found.data?.data.groups.map((group) => [groupId(group), group]));
  // The requested trace may be older than the time range.
  const matching = [...past].filter(([, group]) => group.matches);
  const groups = new Map([
    ...matching.map(([id, group]): [string, DatedGroup] => [id, { ...group, count: 0 }]),
    ...recent,
  ]);
  return (
    <>
      <ErrorNotice error={found.error ? undefined : period.error} />
      <Warnings warnings={[found, period].flatMap(({ data }) => data?.warnings ?? [])} />
      {(trace || line) && period.data && matching.length === 0 && (
        <Notice>None of these errors belongs to the span or line that you came from.</Notice>
      )}
      <Panel
        title="Kinds of errors"
        note={
          period.loading ? 'searching 30 days for their first times…' : 'in the time range, up to 30 days'
        }
        flush
      >
        <Async
          of={found}
          isEmpty={() => groups.size === 0}
          empty={<Empty title="No errors in this time range" />}
        >
          {() => (
            <div>
              {[...groups].map(([id, group]) => (
                <ErrorItem key={id} of={of} group={group} past={past.get(id)} />
              ))}
            </div>
          )}
        </Async>
      </Panel>
    </>
  );
}
