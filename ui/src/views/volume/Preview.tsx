// Tries a rule on stored data. The rule is in the URL, so a team can send its preview to an admin.

import { useEffect, useRef, type ReactNode } from 'react';
import { requestData, type RequestOptions } from '../../api/client';
import { useAccess } from '../../api/session';
import { useFetch } from '../../api/useFetch';
import { Async, Code, Empty, Notice } from '../../components/Async';
import { Button } from '../../components/Button';
import { Field } from '../../components/Form';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { Tabs } from '../../components/Tabs';
import { formatCount } from '../../lib/format';
import { setParams, useChoice, useParam } from '../../lib/router';
import { placeTitle, type Place } from './place';
import { periodInWords, Policy, type ResultingPolicy } from './Policy';
import { EXAMPLE, expiryRule } from './rules';
import './volume.css';

const SIGNALS = ['metrics', 'logs', 'spans', 'profiles', 'events', 'audit_writes', 'alerts'];

type Counts = Record<'examined' | 'dropped', number>;

interface Effect extends Counts {
  signal: string;
  changed: number;
  merged?: number;
  truncated: boolean;
  examples: { before: string; after: string | null }[];
  /** Only for expiry. */
  namespaces?: (Place & Counts)[];
  /** Not for a reader with a scope. */
  policy?: ResultingPolicy & { effect?: Effect };
  policy_error?: string;
  warnings?: string[];
}

const COLUMNS: Column<Place & Counts>[] = [
  { title: 'Namespace', value: placeTitle },
  { title: 'Matching', unit: 'short', width: 95, value: ({ examined }) => examined },
  { title: 'Expiring', unit: 'short', width: 95, value: ({ dropped }) => dropped },
];

function summary({ signal, examined, dropped, changed, merged, truncated, namespaces }: Effect): string {
  const noun =
    { metrics: namespaces ? 'samples' : 'series', logs: 'lines', spans: 'spans' }[signal] ?? 'rows';
  const share = `${formatCount(dropped)} of ${formatCount(examined)}`;
  if (namespaces)
    return `${share} matching ${noun} would expire now.${truncated ? ' Not all namespaces are listed.' : ''}`;
  return [
    `${share} ${noun} of the last 15 minutes would be dropped, and ${formatCount(changed)} changed.`,
    merged ? `${formatCount(merged)} would collide with another series.` : '',
    truncated ? 'There are more, which were not examined.' : '',
  ].join(' ');
}

/** A warning may begin with a key of the limits file, which keeps its case. */
function sentence(warning: string): string {
  const text = warning.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase());
  return text.endsWith('?') ? text : `${text}.`;
}

function Outcome({ effects, config }: { effects: Effect[]; config: string }) {
  const scope = useAccess('read');
  const { policy, policy_error: error } = effects[0] ?? {};
  return (
    <>
      {policy && (
        <section className="stack" aria-label="The resulting policy">
          <h3>The resulting policy</h3>
          {effects.map(
            ({ signal, policy: whole }) =>
              whole?.effect && <span key={signal}>With all rules, {summary(whole.effect)}</span>,
          )}
          <Policy {...policy} />
        </section>
      )}
      {error && <Notice>The rule cannot be tried together with the others: {error}</Notice>}
      <Notice>
        Nothing was changed.
        {policy &&
          ' To get this policy, set these keys in the limits file, and keep the tenant’s other keys.'}
        {scope &&
          ' A rule applies to the whole tenant, although this preview covers only your scope. Send this page’s address to an admin, who sees the resulting policy.'}
      </Notice>
      <Code>{policy?.config ?? config}</Code>
    </>
  );
}

function Result({
  path,
  options,
  config,
  children,
}: {
  path: string;
  options: RequestOptions;
  config: string;
  children?: ReactNode;
}) {
  const effects = useFetch(config, ({ signal }) => requestData<Effect[]>(path, { ...options, signal }), {
    timeless: true,
  });
  return (
    <Async of={effects} empty={<Empty title="The text has no rules" />}>
      {(all) => (
        <div className="stack">
          {children}
          {all.map((effect) => (
            <div key={effect.signal} className="stack">
              <strong>{summary(effect)}</strong>
              {effect.warnings?.map((warning) => (
                <Notice key={warning} tone="warning">
                  {sentence(warning)}
                </Notice>
              ))}
              {effect.namespaces?.[0] && (
                <Table
                  label="Expiring rows"
                  rows={effect.namespaces}
                  columns={COLUMNS}
                  sortParam="expiring"
                  maxHeight={240}
                />
              )}
              {effect.examples.map(({ before, after }, index) => (
                <div key={index} className="volume-example mono">
                  <del className="muted">{before}</del>
                  {after !== null && <ins>{after}</ins>}
                </div>
              ))}
            </div>
          ))}
          <Outcome effects={all} config={config} />
        </div>
      )}
    </Async>
  );
}

/** Puts its fields into the URL, and shows them again if that changes. */
function RuleForm({ shown, children }: { shown: string; children: ReactNode }) {
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => {
    form.current?.reset();
    if (shown) form.current?.scrollIntoView({ block: 'center' });
  }, [shown]);
  return (
    <form
      ref={form}
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        setParams(Object.fromEntries(new FormData(event.currentTarget)) as Record<string, string>);
      }}
    >
      {children}
      <div>
        <Button primary type="submit">
          Preview
        </Button>
      </div>
    </form>
  );
}

function DropOrMask() {
  const [rules] = useParam('rules');
  const options = { body: rules, headers: { 'Content-Type': 'application/yaml' } };
  return (
    <>
      <RuleForm shown={rules}>
        <Field label="Rules" hint="YAML with metric_relabel_configs, drop_labels, log_rules or span_rules.">
          <textarea
            name="rules"
            className="mono"
            rows={5}
            required
            spellCheck={false}
            defaultValue={rules || EXAMPLE}
          />
        </Field>
      </RuleForm>
      {rules && <Result key={rules} path="api/v1/ingest_rules/preview" options={options} config={rules} />}
    </>
  );
}

function Expire() {
  const [signal] = useParam('of', 'metrics');
  const [selector] = useParam('selector');
  const [period] = useParam('period', '7d');
  const config = selector && expiryRule(signal, selector, period);
  return (
    <>
      <RuleForm shown={config}>
        <div className="columns-3">
          <Field label="Signal">
            <select key={signal} name="of" defaultValue={signal}>
              {SIGNALS.map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </Field>
          <Field label="Selector">
            <input
              name="selector"
              className="mono"
              required
              placeholder='{namespace="dev"}'
              defaultValue={selector}
            />
          </Field>
          <Field label="Period">
            <input name="period" required defaultValue={period} />
          </Field>
        </div>
      </RuleForm>
      {config && (
        <Result
          key={config}
          path="api/v1/retention/preview"
          options={{ form: { signal, selector, period } }}
          config={config}
        >
          <span>Matching rows would be kept {periodInWords(period)}.</span>
        </Result>
      )}
    </>
  );
}

export function Preview() {
  const [kind, setKind] = useChoice('rule', ['drop', 'expire']);
  return (
    <Panel title="Preview a rule">
      <div className="stack">
        <Tabs
          label="Kind of rule"
          tabs={{ drop: 'Drop or mask', expire: 'Expire' }}
          value={kind}
          onChange={setKind}
        />
        {kind === 'drop' ? <DropOrMask /> : <Expire />}
      </div>
    </Panel>
  );
}
