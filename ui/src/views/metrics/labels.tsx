// The labels of a result's series. A click on one edits the query.

import { LabelList } from '../../components/Badge';
import type { Column } from '../../components/Table';
import { seriesName, type Labels } from '../../lib/quote';
import { getParam, setParams } from '../../lib/router';
import { withMatcher } from './edit';

export function filterBy(name: string, value: string, exclude = false): void {
  setParams({ query: withMatcher(getParam('query') ?? '', name, value, exclude), series: null });
}

export function seriesColumn<Row extends { labels?: Labels }>(): Column<Row> {
  return {
    title: 'Series',
    minWidth: 300,
    value: ({ labels = {} }) => seriesName(labels),
    render: ({ labels: { __name__: name, ...labels } = {} }) => (
      <span className="row">
        {name ?? (Object.keys(labels).length === 0 && <span className="muted">No labels</span>)}
        <LabelList labels={labels} onPick={filterBy} nowrap />
      </span>
    ),
  };
}
