import { useAction, useFetch } from '../../api/useFetch';
import { Async, ErrorNotice, NoData, Notice } from '../../components/Async';
import { Button, LinkButton } from '../../components/Button';
import { Link } from '../../components/Link';
import { Page } from '../../components/Page';
import { Panel } from '../../components/Panel';
import { QueryBar } from '../../editor/Editor';
import { formatCount, formatValue } from '../../lib/format';
import { links } from '../../lib/links';
import { useRange } from '../../lib/range';
import { root, setParams, useParam } from '../../lib/router';
import { ResultTable } from './ResultTable';
import { exportCsv, run } from './run';
import { SchemaBrowser } from './SchemaBrowser';
import './sql.css';

const EXAMPLES = {
  'Slowest operations': `SELECT service_name, name, count(*) AS spans, round(avg(duration_ns) / 1e6, 1) AS mean_ms
FROM spans WHERE $__timeFilter(time)
GROUP BY 1, 2 ORDER BY mean_ms DESC LIMIT 20`,
  'Log lines of failed traces': `SELECT l.time, s.service_name, s.trace_id, l.line
FROM spans s JOIN logs l ON l.metadata['trace_id'] = s.trace_id
WHERE s.status = 'error' AND s.parent_span_id IS NULL AND $__timeFilter(s.time) AND $__timeFilter(l.time)
ORDER BY l.time DESC LIMIT 100`,
  'Recent changes': `SELECT time, kind, name, summary, actor
FROM changes WHERE $__timeFilter(time) ORDER BY time DESC`,
  'Metrics with the most series': `SELECT name, count(*) AS series
FROM metrics GROUP BY 1 ORDER BY 2 DESC LIMIT 20`,
};

function Examples() {
  return (
    <Panel title="Examples" note="$__timeFilter(time) applies the time range" flush>
      <div className="scroll">
        {Object.entries(EXAMPLES).map(([title, query]) => (
          <Link key={title} className="sql-example" to={links.sql({ query })}>
            <strong>{title}</strong>
            <pre>{query}</pre>
          </Link>
        ))}
      </div>
    </Panel>
  );
}

const NO_ROWS = (
  <NoData title="No rows" config={`export OTEL_EXPORTER_OTLP_ENDPOINT=${root.href.replace(/\/$/, '')}`}>
    Check the conditions and the time range. If the tables are empty, run the agent or send OTLP.
  </NoData>
);

export default function Sql() {
  const [query] = useParam('query');
  const range = useRange();
  const hasQuery = query.trim() !== '';
  const usesRange = query.includes('$__time');
  const result = useFetch(hasQuery ? query : null, (context) => run(context, query), {
    timeless: !usesRange,
  });
  const saving = useAction(() => exportCsv(range, query));
  const { data } = result;
  const actions = (
    <>
      {!usesRange && (
        <LinkButton quiet icon="alerts" to={links.newRule(query, 'sql')}>
          Create rule
        </LinkButton>
      )}
      <Button quiet icon="download" disabled={!data || saving.busy} onClick={() => saving.run()}>
        {saving.busy ? 'Exporting…' : 'Export CSV'}
      </Button>
    </>
  );
  return (
    <Page title="SQL" fill>
      <div className="with-sidebar fill">
        <SchemaBrowser />
        <div className="stack">
          <QueryBar
            multiline
            language="sql"
            placeholder="Enter a SQL statement, and press Ctrl+Enter"
            value={query}
            error={result.error}
            onRun={(query) => setParams({ query, sort: null })}
          />
          <ErrorNotice error={saving.error} />
          {!result.error && data?.warnings.length ? (
            <Notice tone="warning">{data.warnings.join('\n')}</Notice>
          ) : null}
          {data?.truncated && (
            <Notice tone="warning">Only the first rows are shown. The CSV export has all of them.</Notice>
          )}
          {!hasQuery && <Examples />}
          {hasQuery && !result.error && (
            <Panel
              title="Result"
              note={
                data && `${formatCount(data.rows.length, 'row')} in ${formatValue(data.milliseconds, 'ms')}`
              }
              actions={actions}
              flush
              fill
            >
              <Async of={result} isEmpty={({ rows }) => rows.length === 0} empty={NO_ROWS}>
                {(data) => <ResultTable result={data} />}
              </Async>
            </Panel>
          )}
        </div>
      </div>
    </Page>
  );
}
