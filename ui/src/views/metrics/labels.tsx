// The labels of a result's series. A click on one edits the query.

import { LabelList } from '../../components/Badge';
import type { Column } from '../../components/Table';
import { seriesName, type Labels } from '../../lib/quote';
import { getParam, setParams } from '../../lib/router';
import { withMatcher } from './edit';

export function filterBy(name: string, value: string, exclude = false): void {
  setParams({ query: withMatcher(getParam('query') ?? '', name, value, exclude), series: null });
}

export interface LabelLayout {
  /** What all series have, if there are several. */
  common: Labels;
  /** The other names, those with the most values first. */
  distinct: string[];
}

export function layOut(series: { metric: Labels }[]): LabelLayout {
  const names = new Set(series.flatMap(({ metric }) => Object.keys(metric)));
  const counts = [...names].map((name) => ({
    name,
    count: new Set(series.map(({ metric }) => metric[name])).size,
  }));
  const isCommon = ({ count }: { count: number }): boolean => count === 1 && series.length > 1;
  return {
    common: Object.fromEntries(
      counts.filter(isCommon).map(({ name }) => [name, series[0]?.metric[name] ?? '']),
    ),
    distinct: counts
      .filter((one) => !isCommon(one))
      .sort((a, b) => b.count - a.count)
      .map(({ name }) => name),
  };
}

/** The labels that set a series apart. */
export function ownLabels({ distinct }: LabelLayout, labels: Labels): Labels {
  const names = distinct.filter((name) => Object.hasOwn(labels, name));
  return Object.fromEntries(names.map((name) => [name, labels[name] ?? '']));
}

export function CommonLabels({ layout }: { layout: LabelLayout }) {
  const { __name__: name, ...labels } = layout.common;
  if (Object.keys(layout.common).length === 0) return null;
  return (
    <div className="toolbar metrics-common">
      <span className="muted small">In common</span>
      {name}
      <LabelList labels={labels} onPick={filterBy} />
    </div>
  );
}

export function seriesColumn<Row extends { labels?: Labels }>(layout: LabelLayout): Column<Row> {
  return {
    title: 'Series',
    minWidth: 300,
    value: ({ labels = {} }) => seriesName(labels),
    render({ labels: all = {} }) {
      const own = ownLabels(layout, all);
      const { __name__: name, ...labels } = own;
      return (
        <span className="row metrics-labels">
          {Object.keys(own).length === 0 ? <span className="muted">No labels</span> : name}
          <LabelList labels={labels} onPick={filterBy} nowrap />
        </span>
      );
    },
  };
}
