// Grafana's transformations, as its documentation describes them.

import {
  fieldOf,
  indexesOf,
  isCalled,
  labelFields,
  lengthOf,
  numbersOf,
  pickRows,
  reduce,
  reducerTitle,
  renamed,
  timeOf,
  type Cell,
  type Field,
  type Frame,
} from './frames';
import { groupRows, joinByField, merge } from './join';
import { flag, isObject, number, object, objects, own, regexOf, text, texts, type Json } from './json';

type Transform = (frames: Frame[], options: Json) => Frame[];

const each =
  (change: (frame: Frame, options: Json) => Frame): Transform =>
  (frames, options) =>
    frames.map((frame) => change(frame, options));

function organize(frame: Frame, options: Json): Frame {
  // A column has no number if only one of the joined queries has results.
  const entry = (table: unknown, { name, original }: Field): unknown =>
    own(object(table), name) ?? own(object(table), `${name} 1`) ?? own(object(table), original ?? name);
  const included = Object.values(object(options.includeByName)).some(flag);
  const place = (field: Field): number =>
    number(entry(options.indexByName, field)) ?? Number.MAX_SAFE_INTEGER;
  const fields = frame.fields
    .filter((field) => !flag(entry(options.excludeByName, field)))
    .filter((field) => !included || flag(entry(options.includeByName, field)))
    .sort((a, b) => place(a) - place(b))
    .map((field) => renamed(field, text(entry(options.renameByName, field)) || field.name));
  return { ...frame, fields };
}

function groupBy(frame: Frame, options: Json): Frame {
  const rule = ({ name }: Field): Json => object(own(object(options.fields), name));
  const keys = frame.fields.filter((field) => rule(field).operation === 'groupby');
  if (keys.length === 0 && lengthOf(frame) > 0) return frame;
  const groups = groupRows(frame, keys);
  const aggregated = frame.fields.flatMap((field) =>
    texts(rule(field).operation === 'aggregate' ? rule(field).aggregations : []).map((calc): Field => ({
      name: `${field.name} (${calc})`,
      type: /count/i.test(calc) ? 'number' : field.type,
      refId: field.refId,
      values: groups.map((rows) =>
        reduce(
          calc,
          rows.map((i) => field.values[i] ?? null),
        ),
      ),
    })),
  );
  const firsts = groups.map(([first]) => first);
  return { ...frame, fields: [...pickRows({ fields: keys }, firsts).fields, ...aggregated] };
}

const OPERATORS: Record<string, (a: number, b: number) => number> = {
  '+': (a, b) => a + b,
  '-': (a, b) => a - b,
  '*': (a, b) => a * b,
  '/': (a, b) => a / b,
};

function calculate(frame: Frame, options: Json): Frame {
  const [binary, row] = [object(options.binary), object(options.reduce)];
  const [left = '', right = ''] = [binary.left, binary.right].map((side) =>
    text(isObject(side) ? (side.fixed ?? object(side.matcher).options) : side),
  );
  const [operator, reducer] = [text(binary.operator) || '+', text(row.reducer) || 'sum'];
  const include = texts(row.include);
  const inputs = numbersOf(frame).filter(
    (one) => !include.length || include.some((name) => isCalled(one, name)),
  );
  const operand = (name: string, i: number): Cell | undefined =>
    fieldOf(frame, name)?.values[i] ?? number(name);
  const values = indexesOf(frame).map((i): Cell => {
    if (options.mode !== 'binary')
      return reduce(
        reducer,
        inputs.map(({ values }) => values[i] ?? null),
      );
    const [a, b] = [operand(left, i), operand(right, i)];
    return typeof a === 'number' && typeof b === 'number' ? (own(OPERATORS, operator)?.(a, b) ?? null) : null;
  });
  const name =
    text(options.alias) ||
    (options.mode === 'binary' ? `${left} ${operator} ${right}` : reducerTitle(reducer));
  const kept = frame.fields.filter(({ type }) => !flag(options.replaceFields) || type === 'time');
  return { ...frame, fields: [...kept, { name, type: 'number', values }] };
}

const collator = new Intl.Collator('en', { numeric: true });

function sortBy(frame: Frame, options: Json): Frame {
  const [{ field, desc } = {}] = objects(options.sort);
  const values = fieldOf(frame, text(field))?.values ?? [];
  const order = (i: number, j: number): number => {
    const [a = null, b = null] = [values[i], values[j]];
    if (a === null || b === null) return Number(a === null) - Number(b === null);
    return (flag(desc) ? -1 : 1) * (typeof a === 'number' ? a - Number(b) : collator.compare(a, String(b)));
  };
  return pickRows(frame, indexesOf(frame).sort(order));
}

function filterFields(frame: Frame, options: Json): Frame {
  const matches = (rule: unknown, field: Field): boolean | undefined => {
    const [names, pattern] = [texts(object(rule).names), text(object(rule).pattern)];
    if (names.length === 0 && !pattern) return undefined;
    return (
      names.some((name) => isCalled(field, name)) || (pattern !== '' && regexOf(pattern).test(field.name))
    );
  };
  const fields = frame.fields.filter(
    (one) => matches(options.include, one) !== false && !matches(options.exclude, one),
  );
  return { ...frame, fields };
}

function renameByRegex(frame: Frame, options: Json): Frame {
  const regex = regexOf(text(options.regex) || '(.*)');
  const rename = (field: Field): Field =>
    renamed(field, field.name.replace(regex, text(options.renamePattern ?? '$1')));
  return { ...frame, fields: frame.fields.map(rename) };
}

export const CONDITIONS: Record<string, (cell: Cell, options: Json) => boolean> = {
  isNull: (cell) => cell === null,
  isNotNull: (cell) => cell !== null,
  equal: (cell, { value }) => text(cell) === text(value),
  notEqual: (cell, { value }) => text(cell) !== text(value),
  regex: (cell, { value }) => new RegExp(text(value)).test(text(cell)),
  greater: (cell, { value }) => cell !== null && Number(cell) > Number(value),
  greaterOrEqual: (cell, { value }) => cell !== null && Number(cell) >= Number(value),
  lower: (cell, { value }) => cell !== null && Number(cell) < Number(value),
  lowerOrEqual: (cell, { value }) => cell !== null && Number(cell) <= Number(value),
};

function filterByValue(frame: Frame, options: Json): Frame {
  const tests = objects(options.filters).flatMap(({ fieldName, config }) => {
    const [field, test] = [fieldOf(frame, text(fieldName)), own(CONDITIONS, text(object(config).id))];
    return field && test ? (i: number) => test(field.values[i] ?? null, object(object(config).options)) : [];
  });
  const matches = (i: number): boolean =>
    tests[options.match === 'all' ? 'every' : 'some']((test) => test(i));
  const kept = indexesOf(frame).filter((i) => !tests.length || matches(i) !== (options.type === 'exclude'));
  return pickRows(frame, kept);
}

function labelsToFields(frame: Frame, options: Json): Frame {
  const fields = frame.fields.flatMap((field) => {
    if (!field.labels) return field;
    const [valueLabel, keep] = [text(options.valueLabel), texts(options.keepLabels)];
    const labels = labelFields(field.values.map(() => field.labels ?? {})).filter(
      ({ name }) => name !== valueLabel && name !== '__name__' && (!keep.length || keep.includes(name)),
    );
    return [
      ...labels,
      { ...field, labels: undefined, name: own(field.labels, valueLabel) ?? field.original ?? field.name },
    ];
  });
  return { ...frame, fields };
}

function reduceFields(frames: Frame[], options: Json): Frame[] {
  const calcs = texts(options.reducers);
  const columns = (fields: Field[]): Field[] =>
    calcs.map((calc) => ({
      name: reducerTitle(calc),
      type: 'number',
      values: fields.map((one) => reduce(calc, one.values)),
    }));
  if (options.mode === 'reduceFields') {
    const single = (field: Field): Field => ({ ...field, values: [reduce(calcs[0] ?? '', field.values)] });
    return frames.map((frame) => ({ ...frame, fields: numbersOf(frame).map(single) }));
  }
  const fields = frames.flatMap(numbersOf);
  const labels = flag(options.labelsToFields) ? labelFields(fields.map((field) => field.labels ?? {})) : [];
  return [
    {
      fields: [
        { name: 'Field', type: 'string', values: fields.map(({ name }) => name) },
        ...labels,
        ...columns(fields),
      ],
    },
  ];
}

export function seriesToRows(frames: Frame[]): Frame[] {
  const rows = frames.flatMap((frame) =>
    numbersOf(frame).flatMap(({ name, values }) =>
      values.flatMap((value, i) => (value === null ? [] : [[timeOf(frame)?.values[i] ?? null, name, value]])),
    ),
  );
  rows.sort(([a], [b]) => Number(b) - Number(a));
  const column = (name: string, type: Field['type'], at: number): Field => ({
    name,
    type,
    values: rows.map((row) => row[at] ?? null),
  });
  return [
    { fields: [column('Time', 'time', 0), column('Metric', 'string', 1), column('Value', 'number', 2)] },
  ];
}

const TRANSFORMS: Record<string, Transform> = {
  joinByField,
  seriesToColumns: joinByField,
  merge,
  seriesToRows,
  reduce: reduceFields,
  organize: each(organize),
  groupBy: each(groupBy),
  sortBy: each(sortBy),
  renameByRegex: each(renameByRegex),
  filterFieldsByName: each(filterFields),
  filterByValue: each(filterByValue),
  labelsToFields: each(labelsToFields),
  limit: each((frame, { limitField }) =>
    pickRows(frame, indexesOf(frame).slice(0, number(limitField) ?? 10)),
  ),
  filterByRefId: (frames, { include }) =>
    frames.filter(({ refId = '' }) => !include || regexOf(text(include)).test(refId)),
  // Series are joined by time first, so that a calculation can use several.
  calculateField: (frames, options) =>
    each(calculate)(frames.length > 1 ? joinByField(frames, {}) : frames, options),
};

/** What is not supported about a transformation, if anything. */
export function unsupportedTransformation({ id, options, filter }: Json): string | undefined {
  const [name, mode] = [text(id), text(object(options).mode)];
  if (!own(TRANSFORMS, name)) return `transformation ${name}`;
  if (isObject(filter) && filter.id !== 'byRefId')
    return `filter ${text(filter.id)} of the transformation ${name}`;
  const modes = { calculateField: ['binary', 'reduceRow'], labelsToFields: ['columns'] }[name];
  if (mode && modes && !modes.includes(mode)) return `mode ${mode} of the transformation ${name}`;
  const conditions = objects(object(options).filters).map(({ config }) => text(object(config).id));
  const unknown = conditions.find((condition) => !own(CONDITIONS, condition));
  return unknown && `condition ${unknown} of the transformation ${name}`;
}

/** Skips the transformations that are not supported. */
export function transform(frames: Frame[], transformations: Json[]): Frame[] {
  return transformations.reduce((given, one) => {
    const apply = unsupportedTransformation(one) ? undefined : own(TRANSFORMS, text(one.id));
    const only = text(object(one.filter).options);
    const chosen = given.filter(({ refId = '' }) => !only || regexOf(only).test(refId));
    return apply
      ? [...apply(chosen, object(one.options)), ...given.filter((frame) => !chosen.includes(frame))]
      : given;
  }, frames);
}
