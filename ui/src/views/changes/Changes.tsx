// The timeline; with `around`, the ranking around an incident; with `object`, the versions of that object.

import { lazy, Suspense } from 'react';
import { Notice } from '../../components/Async';
import { Select } from '../../components/Form';
import { Page } from '../../components/Page';
import { Tabs } from '../../components/Tabs';
import { links, type Scope } from '../../lib/links';
import { useRange } from '../../lib/range';
import { setParams, useParam } from '../../lib/router';
import { parseTime, rfc3339 } from '../../lib/time';
import { ScopeFilters, useScope } from '../workloads/Filters';
import { placeOf } from './ChangeList';
import { TimeInput } from './TimeInput';
import { Timeline } from './Timeline';
import { WhatChanged } from './WhatChanged';

const History = lazy(async () => ({ default: (await import('./History')).History }));

const WINDOWS = ['15m', '1h', '6h', '24h', '7d'].map((window): [string, string] => [
  window,
  `Within ${window}`,
]);

function Ranking({ scope, text }: { scope: Scope; text: string }) {
  const [workload, setWorkload] = useParam('workload');
  const [window, setWindow] = useParam('window', '1h');
  const { to } = useRange();
  const around = parseTime(text, to);
  return (
    <>
      <div className="toolbar">
        <TimeInput
          label="Began"
          value={around ?? to}
          onChange={(time) => setParams({ around: rfc3339(time) })}
        />
        <Select label="Window" options={WINDOWS} value={window} onChange={setWindow} />
        <ScopeFilters />
        <input
          key={workload}
          aria-label="Workload"
          placeholder="Workload or kind/name"
          defaultValue={workload}
          onBlur={(event) => setWorkload(event.target.value.trim())}
          onKeyDown={(event) => event.key === 'Enter' && setWorkload(event.currentTarget.value.trim())}
        />
      </div>
      {around === undefined ? (
        <Notice tone="danger">&quot;{text}&quot; is not a time. Use RFC 3339 or a Unix time.</Notice>
      ) : (
        <WhatChanged incident={{ ...scope, workload: workload || undefined, around }} window={window} all />
      )}
    </>
  );
}

export default function Changes() {
  const scope = useScope();
  const { to } = useRange();
  const [around] = useParam('around');
  const [object] = useParam('object');
  if (object) {
    const [kind = '', ...name] = object.split('/');
    return (
      <Page
        title={`${kind} ${name.join('/')}`}
        crumbs={[{ title: 'Changes', to: links.changes() }]}
        badge={<span className="muted truncate">{placeOf(scope)}</span>}
      >
        <Suspense>
          <History object={{ ...scope, kind, name: name.join('/') }} />
        </Suspense>
      </Page>
    );
  }
  return (
    <Page title="Changes" timeless={Boolean(around)}>
      <Tabs
        label="Order"
        tabs={{ timeline: 'Timeline', ranking: 'Around an incident' }}
        value={around ? 'ranking' : 'timeline'}
        onChange={(tab) =>
          setParams({ around: tab === 'ranking' ? around || rfc3339(to) : null, change: null })
        }
      />
      {around ? <Ranking scope={scope} text={around} /> : <Timeline scope={scope} />}
    </Page>
  );
}
