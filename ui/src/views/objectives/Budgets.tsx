// A workload's error budgets: how they were spent over time, and on what.

import { useFetch } from '../../api/useFetch';
import { TimeChart } from '../../chart/TimeChart';
import type { Series } from '../../chart/types';
import { Async, Notice } from '../../components/Async';
import { Stat } from '../../components/Badge';
import { Link } from '../../components/Link';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatValue } from '../../lib/format';
import { links } from '../../lib/links';
import { escapeRegex, matcher, selector, seriesName } from '../../lib/quote';
import { HOUR, rfc3339, type TimeRange } from '../../lib/time';
import { placeOf } from '../changes/ChangeList';
import { looseScope, SERVED, servicesOf, type Resolved } from '../workloads/subject';
import {
  achieved,
  goalText,
  loadObjectives,
  loadSpending,
  percentText,
  PERIOD,
  periodOf,
  type Objective,
  type Spending,
} from './budget';
import { loadCauses, type Cause } from './causes';
import { NoObjectives, toneOf } from './parts';
import { leftText, loadShortHistory, shareText, spentText } from './spent';

const SHOWN_MAX = 8;

/** `scale` is the size of the budget on record, as a share of the charted one. */
function burnDown(spending: Spending[], { from, to }: TimeRange, scale: number): Series[] {
  let left = 1;
  const points = [{ time: from, bad: 0 }, ...spending, { time: to + 1, bad: 0 }];
  const [times, values] = [points.map(({ time }) => time), points.map(({ bad }) => (left -= scale * bad))];
  return [{ name: 'Budget left', times, values, stepped: true }];
}

/** Selects the series of its events. */
function eventsOf({ labels, origin, service }: Objective): string {
  const place = { cluster: labels.cluster ?? '', namespace: labels.namespace ?? '' };
  return origin === 'Sloth'
    ? `slo:sli_total:rate5m${selector({ ...labels, sloth_window: undefined })}`
    : `traces_spanmetrics_calls_total${selector({ ...place, service }, SERVED)}`;
}

function Budget({ objective }: { objective: Objective }) {
  const { labels, service, name, remaining, coverage } = objective;
  const found = useFetch([labels, remaining], async (context) => {
    const [spending, history] = await Promise.all([
      loadSpending(context, objective),
      loadShortHistory(context, eventsOf(objective)),
    ]);
    const { to } = periodOf(context.range);
    // The chart of a young service would be nearly empty.
    const range = {
      from: Math.floor(Math.min(to - (history ?? PERIOD), (spending[0]?.time ?? to) - HOUR / 4)),
      to,
    };
    return { range, series: burnDown(spending, range, (history ?? PERIOD) / PERIOD), spending, history };
  });
  const { spending, history } = found.data ?? {};
  const causes = useFetch(spending ? [labels, remaining] : null, (context) =>
    loadCauses(context, objective, spending ?? []),
  );
  const subject = { cluster: labels.cluster, namespace: labels.namespace, workload: service };
  const columns: Column<Cause>[] = [
    {
      title: 'Cause',
      value: ({ title }) => title,
      render: ({ title, peak }) => (
        <Link to={links.incident({ ...subject, at: rfc3339(peak.time) })}>{title}</Link>
      ),
    },
    {
      title: 'Budget',
      width: 84,
      unit: 'percentunit',
      value: ({ share }) => share,
      render: ({ share }) => shareText(share),
    },
  ];
  return (
    <Panel
      title={`${name}: ${goalText(objective)}`}
      note={[placeOf(labels), service].filter(Boolean).join(' / ')}
    >
      <div className="stack">
        <div className="stats">
          <Stat
            label={history ? 'Budget left so far' : 'Budget left'}
            tone={toneOf(objective)}
            value={leftText(remaining)}
          />
          <Stat label="Achieved" value={percentText(achieved(objective))} />
          <Stat label="Period with data" value={formatValue(coverage, 'percentunit')} />
        </div>
        {history && remaining < 1 && (
          <p className="muted small">
            At this traffic, it has spent {spentText(1 - remaining, history)}. The chart shows what is left
            for the 30 days.
          </p>
        )}
        <Async of={found} minHeight={160}>
          {({ range, series }) => (
            <TimeChart
              label={`Budget of ${name}`}
              series={series}
              range={range}
              unit="percentunit"
              height={160}
              legend={false}
            />
          )}
        </Async>
        <Async of={causes}>
          {(rows) => rows.length > 0 && <Table label="Spent budget by cause" rows={rows} columns={columns} />}
        </Async>
        {objective.origin === 'Default' && (
          <p className="muted small">
            This default notifies nobody. To set a target and get alerts, annotate the workload with{' '}
            <code>sextant.io/objective-{name}</code>.
          </p>
        )}
      </div>
    </Panel>
  );
}

export function Budgets({ of }: { of: Resolved }) {
  const names = [of.name, ...servicesOf(of)].map(escapeRegex).join('|');
  const found = useFetch(of, (context) =>
    loadObjectives(context, looseScope(of), (label) => [matcher(label, names, '=~')], SHOWN_MAX + 1),
  );
  const missing = (
    <Panel>
      <NoObjectives />
    </Panel>
  );
  return (
    <Async of={found} empty={missing}>
      {(all) => (
        <div className="stack">
          {all.length > SHOWN_MAX && (
            <Notice>Only the {SHOWN_MAX} objectives with the least budget are shown.</Notice>
          )}
          <div className="columns-2">
            {all.slice(0, SHOWN_MAX).map((one) => (
              <Budget key={seriesName(one.labels)} objective={one} />
            ))}
          </div>
        </div>
      )}
    </Async>
  );
}
