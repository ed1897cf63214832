// Traces for other views to embed.

import type { ReactNode } from 'react';
import { Async, Empty, Notice } from '../../components/Async';
import { LinkButton } from '../../components/Button';
import { MadeQuery } from '../../components/MadeQuery';
import { Panel } from '../../components/Panel';
import { links } from '../../lib/links';
import type { TimeRange } from '../../lib/time';
import { TraceList, TraceScatter } from './TraceList';
import { useSearch } from './useSearch';

interface Props {
  /** A TraceQL search. */
  query: string;
  title?: string;
  /** The default is the time picker's. */
  range?: TimeRange;
  limit?: number;
  /** Adds the latency scatter plot above the list. */
  scatter?: boolean;
  /** Of the list, in pixels. */
  maxHeight?: number;
  /** Replaces "No traces". */
  empty?: ReactNode;
  showsQuery?: boolean;
}

/** The latest traces of a search. A click opens one. It uses the URL parameter `traceSort`. */
export function TracesPanel({
  query,
  title = 'Traces',
  range,
  limit = 50,
  scatter = false,
  maxHeight = 400,
  empty,
  showsQuery,
}: Props) {
  const found = useSearch(query, limit, scatter, range);
  return (
    <Panel
      title={title}
      note={found.data?.cut && `The latest ${limit}`}
      flush
      actions={
        <LinkButton to={links.traces({ query, ...range })} icon="explore" label={`Explore ${title}`} quiet />
      }
    >
      {showsQuery && <MadeQuery language="traceql" query={query} range={range} />}
      {found.data?.warning && <Notice tone="warning">{found.data.warning}</Notice>}
      <Async
        of={found}
        empty={empty ?? <Empty title="No traces" />}
        isEmpty={({ traces }) => traces.length === 0}
      >
        {({ traces, sampled }) => (
          <>
            {scatter && <TraceScatter traces={sampled} query={query} range={range} />}
            <TraceList traces={traces} query={query} maxHeight={maxHeight} />
          </>
        )}
      </Async>
    </Panel>
  );
}
