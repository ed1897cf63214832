// Gives a dashboard's variables their options and values. A choice is in the URL, as `var-<name>`.

import { useEffect, useRef, useState } from 'react';
import { logql, promql, rawInstant } from '../../api/query';
import { useFetch, type Fetched, type FetchContext } from '../../api/useFetch';
import { seriesName } from '../../lib/quote';
import { setParams, useParams } from '../../lib/router';
import type { TimeRange } from '../../lib/time';
import { timing } from './load';
import type { Variable } from './model/dashboard';
import {
  choose,
  dependencies,
  dependents,
  listedOptions,
  queriedOptions,
  unsupportedVariable,
  valueOf,
  type Option,
} from './model/options';
import { fillQuery, fillText, withValues, type Scope, type Value } from './model/template';

export interface Choice {
  variable: Variable;
  options: Option[];
  chosen: string[];
  value: Value;
  error?: string;
}

export interface Resolved {
  choices: Choice[];
  scope: Scope;
}

export const paramOf = (name: string): string => `var-${name}`;

async function run(context: FetchContext, language: 'promql' | 'logql', query: string): Promise<string[]> {
  const api = language === 'logql' ? logql : promql;
  const [, name, given = ''] =
    /^(label_values|label_names|metrics|query_result)\s*\((.*)\)$/s.exec(query) ?? [];
  const inner = given.trim();
  if (name === 'label_names') return api.labelNames(context, inner || undefined);
  if (name === 'label_values') {
    const comma = inner.lastIndexOf(',');
    const label = inner
      .slice(comma + 1)
      .trim()
      .replace(/^"(.*)"$/, '$1');
    return api.labelValues(context, label, inner.slice(0, Math.max(0, comma)).trim() || undefined);
  }
  if (name === 'metrics') {
    const regex = new RegExp(inner);
    return (await api.labelValues(context, '__name__')).filter((metric) => regex.test(metric));
  }
  const { data } = await rawInstant(language, context, name ? inner : query);
  return data.map(({ metric, value: [seconds, value] = [0, ''] }) => {
    const series = seriesName(metric);
    return name
      ? `${series}${series.endsWith('}') ? '' : '{}'} ${value} ${Math.round(seconds * 1000)}`
      : series;
  });
}

/** A new choice runs only the queries that it changes. A refresh makes a new range, and so runs all. */
const results = new WeakMap<TimeRange, Map<string, string[]>>();

async function optionsOf(context: FetchContext, variable: Variable, scope: Scope): Promise<Option[]> {
  const { type, query, language, saved } = variable;
  const plain = (values: string[]): Option[] => values.map((value) => ({ value, text: value }));
  if (unsupportedVariable(variable)) return plain(saved);
  if (type === 'custom' || type === 'interval') return listedOptions(variable, fillText(query, scope));
  if (type === 'datasource') return plain(['Sextant']);
  if (type === 'textbox') return plain([fillText(saved[0] ?? query, scope)]);
  if (type === 'constant') return plain([fillText(query || (saved[0] ?? ''), scope)]);
  if (!query.trim()) return [];
  const known = results.get(context.range) ?? new Map<string, string[]>();
  results.set(context.range, known);
  const filled = fillQuery(query, scope).trim();
  const key = `${language} ${filled}`;
  const found = known.get(key) ?? (await run(context, language === 'logql' ? language : 'promql', filled));
  known.set(key, found);
  return queriedOptions(variable, found, scope);
}

async function resolve(
  context: FetchContext,
  variables: Variable[],
  params: URLSearchParams,
  previous: Map<string, string[]>,
): Promise<Resolved> {
  const scope = new Map(withValues(new Map(), timing(context.range).values));
  const started = new Map<Variable, Promise<Choice> | undefined>();
  const settle = async (variable: Variable): Promise<Choice> => {
    const needed = dependencies(variable);
    await Promise.all(variables.filter(({ name }) => needed.includes(name)).map(start));
    let [options, error]: [Option[], string?] = [[]];
    try {
      options = await optionsOf(context, variable, scope);
    } catch (thrown) {
      error = (thrown as Error).message;
    }
    const given = variable.type === 'constant' ? [] : params.getAll(paramOf(variable.name));
    const chosen = choose(variable, options, given, [previous.get(variable.name) ?? [], variable.saved]);
    const value = valueOf(variable, options, chosen, context.range);
    scope.set(variable.name, value);
    return { variable, options, chosen, value, error };
  };
  // A variable is marked before its dependencies start, so that a cycle ends.
  const start = (variable: Variable): Promise<Choice> | undefined => {
    if (!started.has(variable)) started.set(variable, undefined).set(variable, settle(variable));
    return started.get(variable);
  };
  const choices = (await Promise.all(variables.map(start))).filter((choice) => choice !== undefined);
  return { choices, scope: new Map(choices.map(({ variable, value }) => [variable.name, value])) };
}

/** The previous values stay while new ones load, so the panels do not flicker. */
export function useVariables(
  variables: Variable[],
): Fetched<Resolved> & { set: (name: string, values: string[]) => void } {
  const params = useParams();
  // After a change, each dependent variable keeps its choice only if that is still an option.
  const previous = useRef(new Map<string, string[]>());
  const given = variables.map(({ name }) => params.getAll(paramOf(name)));
  const fetched = useFetch([variables, given], (context) =>
    resolve(context, variables, params, previous.current),
  );
  const [last, setLast] = useState<Resolved>();
  if (fetched.data && fetched.data !== last) setLast(fetched.data);

  useEffect(() => {
    const kept = fetched.data?.choices.filter(({ variable, chosen }) =>
      chosen.every((value) => previous.current.get(variable.name)?.includes(value)),
    );
    if (!kept) return;
    previous.current = new Map();
    setParams(Object.fromEntries(kept.map((one) => [paramOf(one.variable.name), one.chosen])), {
      replace: true,
    });
  }, [fetched.data]);

  const set = (name: string, values: string[]): void => {
    const others = dependents(variables, name);
    for (const other of others) {
      if (params.has(paramOf(other))) previous.current.set(other, params.getAll(paramOf(other)));
    }
    previous.current.delete(name);
    setParams({
      ...Object.fromEntries(others.map((other) => [paramOf(other), null])),
      [paramOf(name)]: values,
    });
  };
  return { ...fetched, data: fetched.data ?? last, set };
}
