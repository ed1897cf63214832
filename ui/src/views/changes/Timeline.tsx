// Changes and events in the time range, as a histogram and a list.

import { useMemo } from 'react';
import { EVENTS_CUT, recentChanges, recentEvents, sqlEquals, TIMELINE_MAX } from '../../api/changes';
import { useFetch } from '../../api/useFetch';
import { TimeChart } from '../../chart/TimeChart';
import type { Series } from '../../chart/types';
import { Async, Empty, Notice } from '../../components/Async';
import { SearchInput, Select } from '../../components/Form';
import { Panel } from '../../components/Panel';
import { formatCount } from '../../lib/format';
import type { Scope } from '../../lib/links';
import { useRange } from '../../lib/range';
import { useChoice, useParam } from '../../lib/router';
import { stepOf, type TimeRange } from '../../lib/time';
import { matchesWords, ScopeFilters } from '../workloads/Filters';
import { NoKubernetes } from '../workloads/Missing';
import { ChangeList, isChange, type Entry } from './ChangeList';

const GROUPS = { Changes: 'var(--change)', Warnings: 'var(--warning)', 'Other events': 'var(--series-9)' };

function groupOf(entry: Entry): keyof typeof GROUPS {
  if (isChange(entry)) return entry.category === 'symptom' ? 'Warnings' : 'Changes';
  return entry.type === 'Warning' ? 'Warnings' : 'Other events';
}

function histogram(entries: Entry[], range: TimeRange): Series[] {
  const step = stepOf(range, 90);
  const times = Array.from(
    { length: Math.ceil((range.to - range.from) / step) },
    (_, i) => range.from + (i + 0.5) * step,
  );
  return Object.entries(GROUPS).flatMap(([name, color]) => {
    const own = entries.filter((entry) => groupOf(entry) === name);
    const values = times.map(() => 0);
    for (const { time } of own) {
      const index = Math.max(0, Math.min(times.length - 1, Math.floor((time - range.from) / step)));
      values[index] = (values[index] ?? 0) + 1;
    }
    return own.length > 0 ? { name, color, times, values } : [];
  });
}

function textOf(entry: Entry): string {
  const own = isChange(entry) ? [entry.summary, entry.actor, entry.workload] : [entry.reason, entry.message];
  return [entry.kind, entry.name, ...own].join(' ');
}

export function Timeline({ scope }: { scope: Scope }) {
  const range = useRange();
  const [search, setSearch] = useParam('search');
  const [category, setCategory] = useParam('category');
  const [events, setEvents] = useChoice('events', ['warnings', 'all', 'none']);
  const found = useFetch([scope, events], async (context) => {
    const conditions = sqlEquals({ ...scope, type: events === 'warnings' ? 'Warning' : undefined });
    const [{ changes, warnings }, happened] = await Promise.all([
      recentChanges(context, scope),
      events === 'none' ? [] : recentEvents(context, conditions),
    ]);
    if (happened.length >= TIMELINE_MAX) warnings.push(EVENTS_CUT);
    return { warnings, entries: [...changes, ...happened].sort((a, b) => b.time - a.time) };
  });
  const all = found.data?.entries;
  const { entries, series } = useMemo(() => {
    const entries = (all ?? []).filter(
      (entry) =>
        (!category || category === (isChange(entry) ? entry.category : 'event')) &&
        matchesWords(textOf(entry), search),
    );
    return { entries, series: histogram(entries, range) };
  }, [all, category, search, range]);
  const categories = (all ?? []).map((entry) => (isChange(entry) ? entry.category : 'event')).sort();
  const eventOptions = { warnings: 'With warning events', all: 'With all events', none: 'Without events' };
  return (
    <>
      <div className="toolbar">
        <SearchInput label="Find an object or a user" value={search} onChange={setSearch} />
        <ScopeFilters more={all} />
        <Select
          label="Category"
          all="All categories"
          options={categories}
          value={category}
          onChange={setCategory}
        />
        <Select
          label="Events"
          options={Object.entries(eventOptions)}
          value={events}
          onChange={(value) => setEvents(value as typeof events)}
        />
      </div>
      <Async
        of={found}
        isEmpty={({ entries }) => entries.length === 0}
        empty={
          <Panel>
            <NoKubernetes title="No changes in this time range" />
          </Panel>
        }
      >
        {({ warnings }) => (
          <>
            {warnings.length > 0 && <Notice tone="warning">{warnings.join('\n')}</Notice>}
            {entries.length > 0 && (
              <Panel>
                <TimeChart
                  label="Changes and events over time"
                  series={series}
                  draw="bars"
                  stack
                  height={96}
                />
              </Panel>
            )}
            <Panel title="Timeline" note={formatCount(entries.length, 'entry', 'entries')} flush>
              {entries.length > 0 ? (
                <ChangeList label="Timeline" entries={entries} />
              ) : (
                <Empty title="Nothing matches the filters" />
              )}
            </Panel>
          </>
        )}
      </Async>
    </>
  );
}
