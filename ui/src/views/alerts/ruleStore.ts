// Adds, changes and deletes single rules through the ruler APIs, which replace whole groups.

import { Document, isSeq, parse, parseDocument } from 'yaml';
import { ApiError, request } from '../../api/client';
import { ownerParams } from '../../api/owner';
import { hash } from '../../lib/hash';
import type { QueryLanguage } from '../../lib/links';
import type { Labels } from '../../lib/quote';
import { alertId, isAbsent } from './active';
import type { RuleGroup } from './rules';

const MIMIR = 'prometheus/config/v1/rules';
const LOKI = 'loki/api/v1/rules';
const PRECONDITION_FAILED = 412;
/** Each failed attempt means that another save has succeeded. */
const ATTEMPTS_MAX = 10;

/** A rule as a file has it. */
export interface Written {
  alert?: string;
  record?: string;
  expr: string;
  language?: QueryLanguage;
  for?: string;
  labels?: Labels;
  annotations?: Labels;
}

interface Place {
  api: string;
  namespace: string;
  name: string;
}

export type StoredGroup = Place & { rules: Written[] };

const nameOf = (rule: Written): string | undefined => rule.alert ?? rule.record;

/** Names a stored rule in a URL. It differs once someone has changed the rule. */
export const versionOf = (rule: Written): string => hash(JSON.stringify(rule)).toString(36);

const identity = (rule: Written): string => `${nameOf(rule)}${alertId(rule.labels ?? {})}`;

export function toYaml(value: object): string {
  // Version 1.1 also quotes `yes` and `on`, which some tools read as booleans.
  return new Document(value, { version: '1.1' }).toString({ lineWidth: 0 });
}

function pathOf(api: string, ...names: string[]): string {
  // A browser resolves these, and would address another group or the whole namespace.
  if (names.some((name) => /^\.{0,2}$/.test(name))) throw new Error('A name cannot be empty, "." or "..".');
  return [api, ...names.map(encodeURIComponent)].join('/');
}

async function read(path: string, signal?: AbortSignal): Promise<Response | undefined> {
  try {
    return await request(path, { signal });
  } catch (error) {
    if (isAbsent(error)) return undefined;
    throw error;
  }
}

/** The groups that the ruler APIs can change, or `null` if this process lacks them. */
export async function storedGroups(signal: AbortSignal): Promise<StoredGroup[] | null> {
  const texts = await Promise.all([MIMIR, LOKI].map(async (api) => (await read(api, signal))?.text()));
  if (texts[0] === undefined) return null;
  return [MIMIR, LOKI].flatMap((api, index) => {
    const all = parse(texts[index] ?? '{}', { schema: 'failsafe' }) as Record<string, StoredGroup[]>;
    return Object.entries(all).flatMap(([namespace, groups]) =>
      groups.map(({ name, rules }) => ({ api, namespace, name, rules })),
    );
  });
}

/** Both APIs and files may use the same names, so the rules are compared too. PromQL is listed reformatted. */
export function findStored(stored: StoredGroup[], { file, name, rules }: RuleGroup): StoredGroup | undefined {
  const isSame = (written: Written, index: number): boolean => {
    const rule = rules[index];
    return nameOf(written) === rule?.name && (!rule?.language || rule.query === written.expr.trim());
  };
  return stored.find(
    (group) =>
      group.namespace === file &&
      group.name === name &&
      group.rules.length === rules.length &&
      group.rules.every(isSame),
  );
}

/** Scalars stay text, so the rest of the group is written back as it is. */
async function readGroup({ api, namespace, name }: Place) {
  const response = await read(pathOf(api, namespace, name));
  const text = await response?.text();
  const etag = response?.headers.get('ETag');
  const ifUnchanged: Record<string, string> = {};
  if (!response) ifUnchanged['If-None-Match'] = '*';
  else if (etag) ifUnchanged['If-Match'] = etag;
  const document = parseDocument(text ?? toYaml({ name, rules: [] }), { schema: 'failsafe' });
  const list = document.get('rules');
  if (document.errors.length > 0 || !isSeq(list)) throw new Error('The stored group cannot be read.');
  list.flow = false;
  const write = (scope?: string) =>
    request(pathOf(api, namespace), {
      params: ownerParams(scope),
      body: document.toString({ lineWidth: 0 }),
      headers: { 'Content-Type': 'application/yaml', ...ifUnchanged },
    });
  const remove = () => request(pathOf(api, namespace, name), { method: 'DELETE', headers: ifUnchanged });
  return { document, list, rules: (document.toJS() as StoredGroup).rules, write, remove };
}

type Edit = (group: Awaited<ReturnType<typeof readGroup>>) => Promise<Response>;

/** Applies the edit to the stored group, and again if someone else has saved in between. */
async function editGroup(place: Place, edit: Edit): Promise<void> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    try {
      await edit(await readGroup(place));
      return;
    } catch (error) {
      if (!(error instanceof ApiError && error.status === PRECONDITION_FAILED)) throw error;
    }
  }
  throw new Error('Others keep changing this group, so nothing was saved. Try again.');
}

function checkUnique(rule: Written, others: Written[]): void {
  if (others.some((other) => identity(other) === identity(rule)))
    throw new Error(`The group already has a rule ${nameOf(rule)} with these labels.`);
}

function indexOf(rule: Written, rules: Written[]): number {
  const index = rules.findIndex((one) => JSON.stringify(one) === JSON.stringify(rule));
  if (index < 0) throw new Error('The rule has been changed or deleted meanwhile. Refresh the page.');
  return index;
}

/** `scope` is the owner if the group is new. */
export async function addRule(namespace: string, name: string, rule: Written, scope: string): Promise<void> {
  await editGroup({ api: MIMIR, namespace, name }, ({ document, list, rules, write }) => {
    checkUnique(rule, rules);
    // Without its own language, a rule has that of its group.
    const language =
      rule.language ?? (document.has('language') || document.has('type') ? 'promql' : undefined);
    list.add(parseDocument(toYaml({ ...rule, language }), { schema: 'failsafe' }).contents);
    return write(rules.length === 0 ? scope : undefined);
  });
}

/** The rule keeps its place in the group, and the keys that `changed` lacks. */
export async function replaceRule(group: Place, old: Written, changed: Written): Promise<void> {
  await editGroup(group, ({ list, rules, write }) => {
    const index = indexOf(old, rules);
    if (identity(changed) !== identity(old)) checkUnique(changed, rules);
    const rule = { ...old, ...changed, language: old.language };
    list.set(index, parseDocument(toYaml(rule), { schema: 'failsafe' }).contents);
    return write();
  });
}

export async function deleteRule(group: Place, rule: Written): Promise<void> {
  await editGroup(group, ({ list, rules, write, remove }) => {
    list.delete(indexOf(rule, rules));
    // The API rejects a group without rules.
    return rules.length > 1 ? write() : remove();
  });
}
