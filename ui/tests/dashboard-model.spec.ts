// How dashboard files are read, without a browser.

import { expect, test } from '@playwright/test';
import { parser } from '@prometheus-io/lezer-promql';
import { levelOf, levelRange, valueAt } from '../src/chart/scale';
import { cssColor } from '../src/views/dashboards/model/colors';
import { boundsOf, display, styled } from '../src/views/dashboards/model/config';
import { readDashboard, type PanelModel } from '../src/views/dashboards/model/dashboard';
import { withoutPanel, withPanel } from '../src/views/dashboards/model/edit';
import { draftOf, withEditedPanel, type PanelDraft } from '../src/views/dashboards/model/editPanel';
import { parseDashboard } from '../src/views/dashboards/model/file';
import { indexesOf, seriesFrame, tableFrame, type Frame } from '../src/views/dashboards/model/frames';
import type { Json } from '../src/views/dashboards/model/json';
import { layOut } from '../src/views/dashboards/model/layout';
import { choose, listedOptions, queriedOptions } from '../src/views/dashboards/model/options';
import { fillQuery, fillText, fillUrl, type Value } from '../src/views/dashboards/model/template';
import { transform } from '../src/views/dashboards/model/transform';
import { unsupported } from '../src/views/dashboards/model/unsupported';
import { EVERY_TYPE, OLD } from './dashboards';
import { random } from './random';

const scopeOf = (values: Record<string, Value>) => new Map(Object.entries(values));

test('variables are written as their place needs them', () => {
  const scope = scopeOf({
    one: { values: ['a.b"'], literal: true },
    many: { values: ['a.b', 'c&d'], literal: true },
    all: { values: ['x', 'y'], all: true, allValue: '.+' },
    typed: { values: ['web-.*'] },
  });
  const cases = {
    'm{a="$one", b=~"${one}"}': String.raw`m{a="a.b\"", b=~"a\\.b\""}`,
    'm{a=~"[[many]]", b=~`$many`}': 'm{a=~"(a\\\\.b|c&d)", b=~`(a\\.b|c&d)`}',
    'm{a=~"$all", b=~"$typed", c=~"${many:pipe}"}': 'm{a=~".+", b=~"web-.*", c=~"a.b|c&d"}',
    'label_replace(m, "a", "$1", "b", "(.*)") # $one': 'label_replace(m, "a", "$1", "b", "(.*)") # $one',
  };
  expect(Object.keys(cases).map((query) => fillQuery(query, scope))).toEqual(Object.values(cases));
  expect(fillText('$many, $all, ${many:json}, $constructor', scope)).toBe(
    'a.b + c&d, All, ["a.b","c&d"], $constructor',
  );
  expect(fillUrl('/d/u?var-x=$many&${all:queryparam}', scope)).toBe(
    '/d/u?var-x=a.b&var-x=c%26d&var-all=%24__all',
  );
});

test('no value ends its string literal', () => {
  const next = random(1);
  const alphabet = ['"', "'", '`', '\\', '\n', '}', '#', '$v', '$&', 'a', '|', '.'];
  const word = (): string => Array.from({ length: next(6) }, () => alphabet[next(alphabet.length)]).join('');
  const shape = (query: string): string => parser.parse(query).toString();
  for (let i = 0; i < 2000; i++) {
    const mark = '"\'`'[next(3)] ?? '';
    const reference = ['$v', '${v:csv}', '${v:regex}'][next(3)] ?? '';
    const query = `m{a${next(2) ? '=' : '=~'}${mark}${reference}${mark}}`;
    const values = Array.from({ length: 1 + next(2) }, word);
    const filled = fillQuery(query, scopeOf({ v: { values, literal: next(2) > 0 } }));
    if (shape(filled) !== shape(query)) throw new Error(`${query} became ${filled}`);
  }
  expect(shape('m{a="x"}')).not.toBe(shape('m{a="x"} or n{b=""}'));
});

test('options are filtered, sorted and chosen', () => {
  const variable = (json: Json) =>
    readDashboard({ templating: { list: [{ name: 'v', ...json }] } }).variables[0] ??
    (expect(0).toBe(1) as never);
  const hosts = variable({ regex: '/^(?<text>h\\d+):(?<value>\\d+)/', sort: 4 });
  const options = queriedOptions(hosts, ['h2:80', 'other', 'h10:90'], new Map());
  expect(options).toEqual([
    { text: 'h10', value: '90' },
    { text: 'h2', value: '80' },
  ]);
  expect(choose(hosts, options, [], [['gone'], ['80']])).toEqual(['80']);
  expect(choose(hosts, options, ['gone'], [])).toEqual(['gone']);
  expect(choose(variable({ includeAll: true }), options, [], [['gone']])).toEqual(['$__all']);
  expect(listedOptions(variable({ type: 'custom' }), 'a\\,b, Two : 2').map(({ value }) => value)).toEqual([
    'a,b',
    '2',
  ]);
});

test('transformations join, merge and calculate', () => {
  const table = (refId: string, rows: [Record<string, string>, number][]): Frame =>
    tableFrame(
      refId,
      rows.map(([labels, value]) => ({ name: '', labels, times: [1], values: [value] })),
      `Value #${refId}`,
    );
  const run = (frames: Frame[], steps: Record<string, Json>) => {
    const [frame = { fields: [] }] = transform(
      frames,
      Object.entries(steps).map(([id, options]) => ({ id, options })),
    );
    const rows = indexesOf(frame).map((i) => frame.fields.map(({ values }) => values[i] ?? '-').join(' '));
    return [frame.fields.map(({ name }) => name).join(), ...rows];
  };
  const frames = [
    table('A', [
      [{ w: 'a', kind: 'x' }, 1],
      [{ w: 'a', kind: 'y' }, 2],
      [{ w: 'b', kind: 'x' }, 3],
    ]),
    table('B', []),
    table('C', [
      [{ w: 'a', kind: 'y' }, 20],
      [{ w: 'a', kind: 'x' }, 10],
      [{ w: 'c', kind: 'x' }, 40],
    ]),
  ];
  const organize = { excludeByName: { Time: true, 'kind 2': true }, renameByName: { 'kind 1': 'Kind' } };
  expect(run(frames, { joinByField: { byField: 'w' }, organize })).toEqual([
    'w,Kind,Value #A,Value #B,Value #C',
    'a x 1 - 10',
    'a y 2 - 20',
    'b x 3 - -',
    'c - - - 40',
  ]);
  expect(
    run(frames, {
      merge: {},
      calculateField: {
        mode: 'binary',
        alias: 'Sum',
        binary: { left: 'Value #A', operator: '+', right: 'Value #C' },
      },
      filterByValue: { type: 'exclude', filters: [{ fieldName: 'Sum', config: { id: 'isNull' } }] },
      sortBy: { sort: [{ field: 'Sum', desc: true }] },
      filterFieldsByName: { include: { names: ['kind', 'Sum'] } },
    }),
  ).toEqual(['kind,Sum', 'y 22', 'x 11']);
  const series = [1, 2].map((n) =>
    seriesFrame('A', { name: `pod-${n}`, labels: { pod: `p${n}` }, times: [1, 2], values: [n, 3 * n] }),
  );
  expect(
    run(series, {
      renameByRegex: { regex: 'pod-(.*)', renamePattern: '#$1' },
      reduce: { reducers: ['mean', 'max'] },
    }),
  ).toEqual(['Field,Mean,Max', '#1 2 3', '#2 4 6']);
  expect(
    run(series, {
      labelsToFields: {},
      merge: {},
      groupBy: {
        fields: { pod: { operation: 'groupby' }, Value: { operation: 'aggregate', aggregations: ['sum'] } },
      },
      limit: { limitField: 5 },
    }),
  ).toEqual(['pod,Value (sum)', 'p1 4', 'p2 8']);
});

test('values follow their mappings and thresholds', () => {
  const defaults = {
    unit: 'percent',
    decimals: 1,
    thresholds: { steps: [{ color: 'green' }, { color: 'dark-red', value: 80 }] },
    mappings: [
      { type: 'value', options: { 0: { text: 'Off', color: '#123' } } },
      { type: 'range', options: { from: 100, result: { text: 'Full' } } },
      { type: 'special', options: { match: 'nan', result: { text: 'Unknown' } } },
    ],
  };
  const shown = readDashboard({ panels: [{ fieldConfig: { defaults } }] }).rows[0]?.panels.flatMap(
    (panel) => {
      const field = styled({ name: 'a', type: 'number', values: [] }, panel, new Map());
      return [0, 79.94, 80, 120, NaN].map((value) =>
        Object.values(display(field, value, boundsOf({}, [])))
          .join(' ')
          .trim(),
      );
    },
  );
  expect(shown).toEqual([
    'Off #123',
    '79.9% var(--ok)',
    '80.0% var(--danger)',
    'Full var(--danger)',
    'Unknown',
  ]);
  expect(cssColor('url(/x)')).toBeUndefined();
});

test('rows and panels repeat without overlapping', () => {
  const at = (y: number, more: Json): Json => ({ gridPos: { x: 0, y, w: 12, h: 4 }, ...more });
  const dashboard = readDashboard({
    panels: [at(0, { type: 'row', repeat: 'r' }), at(1, { repeat: 'p', maxPerRow: 2 }), at(5, {})],
  });
  const { sections } = layOut(
    dashboard,
    scopeOf({ r: { values: ['1', '2'] }, p: { values: ['a', 'b', 'c'] } }),
  );
  expect(sections[1]?.cells.map(({ scope, box }) => [fillText('$r $p', scope), box.x, box.y])).toEqual([
    ['2 a', 0, 0],
    ['2 b', 12, 0],
    ['2 c', 0, 4],
    ['2 a + b + c', 0, 8],
  ]);
  const many = { values: Array.from({ length: 500 }, (_, i) => String(i)) };
  const large = layOut(dashboard, scopeOf({ r: many, p: many }));
  expect([large.cut, large.sections.flatMap(({ cells }) => cells).length <= 1000]).toEqual([true, true]);
});

test('a file in UTF-8 reads the same in every form, and a wrong one says why', async () => {
  const clean = JSON.stringify(OLD, null, 2);
  const saved = [
    Buffer.from(`\uFEFF${clean.replaceAll('\n', '\r\n')}\r\n\r\n`),
    Buffer.from(JSON.stringify({ meta: {}, dashboard: OLD })),
  ];
  for (const bytes of saved) expect(parseDashboard(await new Blob([bytes]).text())).toEqual(OLD);
  const utf16 = await new Blob([Buffer.from(`\uFEFF${clean}`, 'utf16le')]).text();
  expect(() => parseDashboard(utf16)).toThrow('not valid JSON in UTF-8');
  const wrong = {
    '[]': 'one JSON object',
    '{"a":': 'not valid JSON',
    '{"a":1}': 'no "title"',
    '{"elements":{}}': 'no "title"',
  };
  for (const [source, message] of Object.entries(wrong))
    expect(() => parseDashboard(source)).toThrow(message);
});

test('JSON of any shape is read, laid out and edited', () => {
  const next = random(2);
  const junk = [null, 1e300, -1, '', 'constructor', '__proto__', '$x', [], {}, [null], [[{}]], true];
  const mutate = (value: unknown): unknown => {
    if (next(12) === 0) return junk[next(junk.length)];
    if (Array.isArray(value)) return value.map(mutate);
    if (typeof value !== 'object' || value === null) return value;
    return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, mutate(one)]));
  };
  const count = (json: Json): number => readDashboard(json).rows.flatMap(({ panels }) => panels).length;
  for (let i = 0; i < 200; i++) {
    const json = { ...(mutate(i % 2 ? OLD : EVERY_TYPE) as Json) };
    const dashboard = readDashboard(json);
    const cells = layOut(dashboard, new Map()).sections.flatMap((section) => section.cells);
    for (const { panel } of cells) unsupported(panel, dashboard.variables);
    expect(cells.filter(({ box }) => !(box.x >= 0 && box.x + box.w <= 24 && box.h <= 100))).toEqual([]);
    expect(count(withPanel(json, { title: 't', type: 'table', language: 'promql', query: 'up' }))).toBe(
      cells.length + 1,
    );
    if (cells[0]) expect(count(withoutPanel(json, cells[0].panel.source))).toBe(cells.length - 1);
  }
});

test('an edited panel reads back as entered, and the others keep their row, order and content', () => {
  const next = random(3);
  const rowsOf = (json: Json) => readDashboard(json).rows.map(({ panels }) => panels);
  const describe = (json: Json, panel: PanelModel, draft = draftOf(json, panel)) =>
    [
      draft.title,
      draft.type,
      draft.unit,
      draft.width,
      panel.box.h,
      ...draft.queries.map((one) => one.language + one.query),
    ].join();
  const describeAll = (json: Json) => rowsOf(json).map((row) => row.map((panel) => describe(json, panel)));
  for (let json of Array.from({ length: 20 }, (_, i): Json => (i % 2 ? OLD : EVERY_TYPE))) {
    for (let i = 0; i < 4; i++) {
      const [rows, expected] = [rowsOf(json), describeAll(json)];
      const index = next(rows.length);
      const row = rows[index] ?? [];
      const panel = row[next(row.length)];
      if (!panel) continue;
      const old = draftOf(json, panel);
      const changes: Partial<typeof old>[] = [
        { title: `title ${i}` },
        { width: 1 + next(24) },
        { position: next(row.length) },
        { type: ['table', 'heatmap', 'stat'][next(3)], unit: 's' },
        {
          type: 'timeseries',
          queries: [...old.queries.slice(next(2)), { language: 'logql', query: '{a="b"}' }],
        },
      ];
      const draft = Object.assign({ ...old }, ...changes.filter(() => next(2))) as typeof old;
      expected[index]?.splice(old.position, 1);
      expected[index]?.splice(draft.position, 0, describe(json, panel, draft));
      json = JSON.parse(JSON.stringify(withEditedPanel(json, panel, draft))) as Json;
      expect(describeAll(json)).toEqual(expected);
    }
  }
});

test('an edit keeps what the dialog does not show', () => {
  const target = { refId: 'B', legendFormat: '{{pod}}', interval: '5m', own: [1] };
  const unknown = {
    links: [{ url: '/a' }],
    yAxis: { logBase: 2 },
    options: { legend: { placement: 'right' }, reduceOptions: { calcs: ['max'] } },
    fieldConfig: { defaults: { decimals: 3 }, overrides: [{ own: 1 }] },
    targets: [target, { expr: 'hidden', hide: true }],
  };
  const edited = (stored: Json, change: (old: PanelDraft) => Partial<PanelDraft>): unknown => {
    const json = { panels: [stored] };
    const [panel] = readDashboard(json).rows.flatMap(({ panels }) => panels);
    if (!panel) throw new Error('The panel was not read.');
    const old = draftOf(json, panel);
    return withEditedPanel(json, panel, { ...old, ...change(old) }).panels;
  };
  const stored = { ...unknown, targets: [{ ...target, expr: 'up', instant: true }, unknown.targets[1]] };
  const types = ['timeseries', 'stat', 'table', 'heatmap'];
  for (const [before, type] of types.flatMap((one) => types.map((other) => [one, other])))
    for (const language of ['promql', 'logql', 'traceql'] as const) {
      const change = ({ queries }: PanelDraft) => ({
        type,
        unit: 's',
        width: 6,
        queries: queries.map((one) => ({ ...one, language })),
      });
      expect(edited({ ...stored, type: before }, change)).toMatchObject([unknown]);
    }
  expect(edited({ ...stored, type: 'stat' }, () => ({ type: 'gauge' }))).toMatchObject([stored]);
  const library = { libraryPanel: { uid: 'elsewhere' } };
  expect(edited(library, () => ({ title: 'New' }))).toEqual([{ ...library, title: 'New' }]);
});

test('a query has its language whatever its data source is called', () => {
  const lines = 'sum by (pod) (count_over_time({app="$app"}[${__range}]))';
  const [loki, prometheus] = [{ type: 'loki' }, { type: 'prometheus' }];
  const cases: [language: string | undefined, expr: string, ofPanel: unknown, ofQuery?: unknown][] = [
    ['logql', lines, 'Logs'],
    ['logql', lines, { uid: 'P8E80F9AEF21F6940' }],
    ['logql', `${lines} or vector(0)`, '${DS_UNDEFINED}'],
    ['logql', lines, loki, prometheus],
    ['logql', lines, { type: 'datasource', uid: '-- Mixed --' }, loki],
    ['logql', 'max_over_time({a="b"}|json|unwrap took[1m])', null],
    ['logql', 'rate({a="b"} != "c" [1m])', null],
    ['logql', 'sum(rate($selector[1m]))', 'Loki'],
    ['promql', lines, prometheus],
    ['promql', 'up', { type: 'Thanos' }],
    ['promql', 'up{a="b"} != 1', 'Metrics of Loki'],
    ['promql', 'up', prometheus, loki],
    ['promql', `${lines} / up`, null],
    ['promql', 'rate({__name__=~"a.*"}[1m])', null],
    ['promql', 'rate({"a.b", c="d"}[1m])', null],
    ['promql', 'rate($metric{a="b"}[1m])', null],
    ['promql', 'count({job="a"})', null],
    [undefined, 'up', { type: 'influxdb' }],
  ];
  for (const [language, expr, datasource, ofQuery] of cases) {
    const { rows, variables } = readDashboard({
      panels: [{ type: 'stat', datasource, targets: [{ expr, datasource: ofQuery }] }],
      templating: { list: [{ name: 'app', datasource, query: 'label_values(app)' }] },
    });
    expect(rows[0]?.panels[0]?.targets[0]?.language, expr).toBe(language);
    if (!ofQuery) expect(variables[0]?.language, expr).toBe(language);
  }
});

test('logarithmic axes place values by their exponent', () => {
  const [log, symmetric] = [{ base: 10 }, { base: 10, linearBelow: 2 }];
  expect([1000, 0.01, 0, -1].map((value) => levelOf(value, log))).toEqual([3, -2, null, null]);
  expect([-200, 0, 1].map((value) => levelOf(value, symmetric))).toEqual([-3, 0, 0.5]);
  expect([valueAt(3, log), valueAt(-3, symmetric)]).toEqual([1000, -200]);
  expect(levelRange({ log, min: 0 }, 0.5, 2.5)).toEqual([0, 3]);
});
