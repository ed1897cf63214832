import { useMemo } from 'react';
import { Empty, Notice } from '../../components/Async';
import { Badge } from '../../components/Badge';
import { Button, CopyButton, LinkButton } from '../../components/Button';
import { Checkbox, SearchInput } from '../../components/Form';
import { Panel } from '../../components/Panel';
import { cx } from '../../lib/dom';
import { formatCount, formatTime, formatValue } from '../../lib/format';
import { links } from '../../lib/links';
import { setParams, useParam } from '../../lib/router';
import { errorGroup, spanLogs, storedTraceId, useProfileLinks } from './related';
import { SpanDetails } from './SpanDetails';
import { errorOf, spanFilter, type Span, type Trace } from './trace';
import { Waterfall } from './Waterfall';

/** In `collapsed`, this collapses all spans below the roots; the ids there are then the exceptions. */
const ALL = 'all';

function useRows({ spans }: Trace) {
  const [find] = useParam('find');
  const errorsOnly = useParam('errors')[0] === 'true';
  const [collapsed] = useParam('collapsed');
  const matches = useMemo(() => {
    if (!find && !errorsOnly) return undefined;
    const hasText = spanFilter(find);
    return new Set(spans.filter((span) => (span.failed || !errorsOnly) && hasText(span)));
  }, [spans, find, errorsOnly]);

  return useMemo(() => {
    const listed = new Set(collapsed.split(',').filter(Boolean));
    const isCollapsed = (span: Span): boolean =>
      !matches && listed.has(span.id) !== (listed.has(ALL) && span.depth > 0);
    const shown = new Set<Span>();
    for (const match of matches ?? []) {
      for (let span: Span | undefined = match; span && !shown.has(span); span = span.parent) shown.add(span);
    }
    for (const span of matches ? [] : spans) {
      if (!span.parent || (shown.has(span.parent) && !isCollapsed(span.parent))) shown.add(span);
    }
    const toggle = ({ id }: Span): void =>
      setParams({
        collapsed: (listed.has(id) ? [...listed].filter((other) => other !== id) : [...listed, id]).join(),
      });
    return {
      rows: spans.filter((span) => shown.has(span)),
      matches,
      isCollapsed,
      onToggle: matches ? undefined : toggle,
    };
  }, [spans, matches, collapsed]);
}

/** A summary, the waterfall, and the selected span. `query` is the search that led here. */
export function TraceView({ id, trace, query }: { id: string; trace: Trace; query: string }) {
  const { spans } = trace;
  const [spanId, setSpanId] = useParam('span');
  const [zoomId, setZoomId] = useParam('zoom');
  const [find, setFind] = useParam('find');
  const [errors, setErrors] = useParam('errors');
  const [collapsed, setCollapsed] = useParam('collapsed');
  const { rows, matches, ...folding } = useRows(trace);
  const profiles = useProfileLinks(id, trace);
  const byId = (wanted: string): Span | undefined => {
    const padded = wanted.toLowerCase().padStart(16, '0');
    return wanted ? spans.find((span) => span.id === padded) : undefined;
  };
  const [selected, zoomed] = [byId(spanId), byId(zoomId)];
  const parts = useMemo(() => new Set(spans.map(storedTraceId)).size, [spans]);
  const failed = spans.filter((span) => span.failed);
  // Errors spread to callers, so the cause is one that has none below it.
  const cause = failed.find((span) => !span.failedBelow);

  const actions = (span: Span) => (
    <>
      <LinkButton quiet tabIndex={-1} icon="logs" label="Logs of this span" to={spanLogs(span)} />
      <LinkButton
        quiet
        tabIndex={-1}
        icon="profiles"
        label="Profile of this span"
        to={profiles.ofSpan(span)}
      />
    </>
  );
  return (
    <>
      <div className="toolbar traces-summary">
        <span className="strong number">{formatValue(trace.duration, 'ms')}</span>
        {failed.length > 0 && <Badge tone="danger">{formatCount(failed.length, 'error')}</Badge>}
        <span className="muted">
          {formatCount(spans.length, 'span')} ·{' '}
          {formatCount(new Set(spans.map(({ service }) => service)).size, 'service')} ·{' '}
          {formatTime(trace.from, true)} · <code>{id}</code>
        </span>
        <CopyButton text={id} label="Copy the trace id" />
        <span className="grow" />
        {cause && (
          <LinkButton
            icon="changes"
            title="When this error began, and with which release"
            to={errorGroup(cause)}
          >
            Since when?
          </LinkButton>
        )}
        <LinkButton icon="logs" to={links.logs({ trace: id })}>
          Trace logs
        </LinkButton>
        <LinkButton icon="profiles" to={profiles.ofTrace}>
          Trace profile
        </LinkButton>
      </div>
      {trace.message && <Notice tone="warning">{trace.message}</Notice>}
      {parts > 1 && (
        <Notice>
          This request is stored as {parts} traces, because an SDK got a call without a{' '}
          <code>traceparent</code>. They are joined here by their connection and times.
        </Notice>
      )}
      {cause && cause !== selected && (
        <Notice
          tone="danger"
          action={
            <Button quiet onClick={() => setParams({ span: cause.id, collapsed: null, find: null })}>
              Show the span
            </Button>
          }
        >
          <span className="strong">
            {cause.service} {cause.name}
          </span>{' '}
          failed{errorOf(cause) && `: ${errorOf(cause)?.slice(0, 300)}`}
        </Notice>
      )}
      <div className={cx('fill traces-trace', selected && 'with-details')}>
        <Panel flush>
          <div className="toolbar traces-controls">
            <SearchInput label="Find spans" value={find} onChange={setFind} />
            <Checkbox
              label="Errors only"
              value={errors === 'true'}
              onChange={(value) => setErrors(value ? 'true' : '')}
            />
            <span className="grow muted small truncate">
              {matches && formatCount(matches.size, 'match', 'matches')}
            </span>
            {zoomed && (
              <Button quiet icon="zoomOut" onClick={() => setZoomId('')}>
                Reset zoom
              </Button>
            )}
            <Button quiet disabled={Boolean(matches)} onClick={() => setCollapsed(collapsed ? '' : ALL)}>
              {collapsed ? 'Expand all' : 'Collapse all'}
            </Button>
          </div>
          {rows.length === 0 ? (
            <Empty title="No spans match" />
          ) : (
            <Waterfall
              {...folding}
              trace={trace}
              rows={rows}
              window={zoomed ?? { start: 0, duration: trace.duration }}
              selected={selected}
              onSelect={(span, options) => setSpanId(span.id, options)}
              isFaded={(span) => matches?.has(span) === false}
              actions={actions}
            />
          )}
        </Panel>
        {selected && (
          <SpanDetails trace={trace} span={selected} profile={profiles.ofSpan(selected)} query={query} />
        )}
      </div>
    </>
  );
}
