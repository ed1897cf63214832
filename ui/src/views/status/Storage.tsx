// What each tenant has in memory and in blocks.

import { Async, Empty, Notice } from '../../components/Async';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatCount, formatValue } from '../../lib/format';
import { hasStatus, Restricted, useOverview, type Overview, type Stored } from './load';

type Row = Stored & { tenant: string; signal: string };

const inMemory = (row: Row) => row.head_samples ?? row.head_lines ?? row.head_rows;

function counted(title: string, width: number, value: (row: Row) => number | undefined): Column<Row> {
  const render = (row: Row): string => {
    const count = value(row);
    return count === undefined ? '–' : formatCount(count);
  };
  return { title, width, unit: 'short', value, render };
}

const COLUMNS: Column<Row>[] = [
  { title: 'Tenant', value: ({ tenant }) => tenant },
  { title: 'Signal', value: ({ signal }) => signal },
  counted('Series or streams', 136, (row) => row.head_series ?? row.head_streams),
  counted('Rows in memory', 130, inMemory),
  counted('Blocks', 80, ({ blocks }) => blocks),
  counted('Rows in blocks', 140, (row) => row.block_samples ?? row.block_lines ?? row.block_rows),
  { title: 'Size of blocks', width: 116, unit: 'bytes', value: ({ block_bytes }) => block_bytes },
];

function rowsOf({ tenants }: Overview): Row[] {
  return tenants.flatMap(({ tenant, error, logs, tables, ...metrics }) => {
    if (error) return [];
    const rows = Object.entries({ metrics, logs, ...tables }).map(([signal, stored]) => ({
      ...stored,
      tenant,
      signal,
    }));
    return rows.filter((row) => row.blocks || inMemory(row));
  });
}

export function Storage() {
  const overview = useOverview();
  if (hasStatus(overview.error, 403)) {
    return (
      <Panel>
        <Restricted what="Blocks" />
      </Panel>
    );
  }
  const rows = overview.data ? rowsOf(overview.data) : [];
  const errors =
    overview.data?.tenants.flatMap(({ tenant, error }) => (error ? `${tenant}: ${error}` : [])) ?? [];
  const total = (name: 'blocks' | 'block_bytes'): number => rows.reduce((sum, row) => sum + row[name], 0);
  const note = `${formatCount(total('blocks'), 'block')}, ${formatValue(total('block_bytes'), 'bytes')}`;
  return (
    <>
      {errors.length > 0 && <Notice tone="danger">{errors.join('\n')}</Notice>}
      <Panel title="Storage" note={rows.length > 0 && note} flush fill>
        <Async
          of={overview}
          isEmpty={() => rows.length === 0}
          empty={<Empty title="Nothing is stored yet" />}
        >
          {() => <Table label="Storage" rows={rows} columns={COLUMNS} maxHeight="fill" />}
        </Async>
      </Panel>
    </>
  );
}
