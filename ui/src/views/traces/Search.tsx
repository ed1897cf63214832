import { attributeValues, VALUES_MAX } from '../../api/traces';
import { useFetch, type Fetched } from '../../api/useFetch';
import { Async, Empty, NoData, Notice } from '../../components/Async';
import { Checkbox, Select } from '../../components/Form';
import { Panel } from '../../components/Panel';
import { formatCount } from '../../lib/format';
import { quote } from '../../lib/quote';
import { setParams } from '../../lib/router';
import { unquote } from '../../lib/syntax';
import { conditionValue, withCondition } from './query';
import { TraceList, TraceScatter } from './TraceList';
import type { Found } from './useSearch';

const SERVICE = 'resource.service.name';
const DURATIONS = ['10ms', '100ms', '500ms', '1s', '5s'].map((text) => [text, `Over ${text}`] as const);
const LIMITS = [20, 100, 500, 1000].map((count) => [String(count), formatCount(count, 'trace')] as const);

function ValueSelect({
  query,
  field,
  label,
  all,
  among,
}: Record<'query' | 'field' | 'label' | 'all', string> & { among?: string }) {
  const { data = [] } = useFetch([field, among], (context) => attributeValues(context, field, among));
  return (
    <Select
      label={label}
      all={data.length < VALUES_MAX ? all : `${all} (only ${formatCount(VALUES_MAX)} are listed)`}
      options={data.map(({ value }) => value).sort()}
      value={unquote(conditionValue(query, field, '=') ?? '')}
      onChange={(value) => setParams({ query: withCondition(query, field, '=', value && quote(value)) })}
    />
  );
}

/** Controls that show and edit conditions of the query. */
export function Filters({ query }: { query: string }) {
  const set = (field: string, operator: string, literal: string): void =>
    setParams({ query: withCondition(query, field, operator, literal) });
  const ofService = withCondition('', SERVICE, '=', conditionValue(query, SERVICE, '='));
  return (
    <div className="toolbar">
      <ValueSelect query={query} field={SERVICE} label="Service" all="All services" />
      <ValueSelect query={query} field="name" label="Span name" all="All span names" among={ofService} />
      <Select
        label="Span duration"
        all="Any duration"
        options={DURATIONS}
        value={conditionValue(query, 'duration', '>') ?? ''}
        onChange={(value) => set('duration', '>', value)}
      />
      <Checkbox
        label="Errors only"
        value={conditionValue(query, 'status', '=') === 'error'}
        onChange={(value) => set('status', '=', value ? 'error' : '')}
      />
    </div>
  );
}

const NO_TRACES = (
  <NoData
    title="No traces in this time range"
    config={'OTEL_EXPORTER_OTLP_ENDPOINT=http://SEXTANT:4318\nOTEL_SERVICE_NAME=checkout'}
  >
    Point an OpenTelemetry SDK at Sextant, or trace without code changes by starting the agent with
    --agent.ebpf.tracing.
  </NoData>
);

export function Results({ query, found, limit }: { query: string; found: Fetched<Found>; limit: number }) {
  const none = /^[{}\s]*$/.test(query) ? (
    NO_TRACES
  ) : (
    <Empty title="No traces match">Remove a condition, or choose another time range.</Empty>
  );
  return (
    <Async of={found} hideError empty={<Panel>{none}</Panel>} isEmpty={({ traces }) => traces.length === 0}>
      {({ traces, sampled, cut, warning }) => (
        <>
          {warning && <Notice tone="warning">{warning}</Notice>}
          <Panel
            title="Latency"
            note={cut && 'The latest traces, and a sample of the earlier ones'}
            flush
            className="traces-latency"
          >
            <TraceScatter traces={sampled} query={query} />
          </Panel>
          <Panel
            title="Traces"
            note={cut ? `The latest ${formatCount(traces.length)}` : formatCount(traces.length)}
            flush
            fill
            actions={
              <Select
                label="Limit"
                value={String(limit)}
                options={LIMITS}
                onChange={(value) => setParams({ limit: value })}
              />
            }
          >
            <TraceList traces={traces} query={query} maxHeight="fill" />
          </Panel>
        </>
      )}
    </Async>
  );
}
