import { useState } from 'react';
import { useFetch } from '../../api/useFetch';
import { Async, Code, Empty, Notice } from '../../components/Async';
import { Ago, Badge } from '../../components/Badge';
import { Button, LinkButton } from '../../components/Button';
import { Dialog } from '../../components/Dialog';
import { Checkbox } from '../../components/Form';
import { Link } from '../../components/Link';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { links } from '../../lib/links';
import { refresh } from '../../lib/range';
import { useParam } from '../../lib/router';
import { isAbsent, useActive } from './active';
import { matchersText, matching, parseFilter } from './matchers';
import { FilterInput, NO_RULER, useRefusal } from './parts';
import { SilenceForm } from './SilenceForm';
import { expireSilence, loadSilences, type Silence } from './silenceStore';

const COLUMNS: Column<Silence>[] = [
  {
    title: 'State',
    width: 88,
    value: ({ state }) => state,
    render: ({ state }) => <Badge tone={state === 'active' ? 'info' : 'neutral'}>{state}</Badge>,
  },
  { title: 'Matchers', mono: true, minWidth: 180, value: ({ matchers }) => matchersText(matchers) },
  { title: 'Comment', value: ({ comment }) => comment },
  { title: 'Author', width: 110, value: ({ createdBy }) => createdBy },
  {
    title: 'Ends',
    width: 104,
    value: ({ endsAt }) => endsAt,
    render: ({ endsAt }) => <Ago time={Date.parse(endsAt)} />,
  },
];

/** Matchers find the silences that have one of them, or that would mute an alert with those labels. */
function search(silences: Silence[], filter: string): Silence[] {
  const { matchers, text } = parseFilter(filter);
  const equal = matchers.filter(({ operator }) => operator === '=');
  const labels = Object.fromEntries(equal.map(({ name, value }) => [name, value]));
  return silences.filter((silence) => {
    const written = matchersText(silence.matchers);
    if (matchers.length === 0)
      return [written, silence.comment, silence.createdBy, silence.id]
        .join('\n')
        .toLowerCase()
        .includes(text);
    return (
      matchers.every((one) => written.includes(matchersText([one]))) || matching(silence.matchers)(labels)
    );
  });
}

function Expire({ silence, onClose }: { silence: Silence; onClose: () => void }) {
  const run = async (): Promise<void> => {
    await expireSilence(silence);
    onClose();
    refresh();
  };
  return (
    <Dialog title="Expire this silence?" onClose={onClose} submit={{ label: 'Expire', danger: true, run }}>
      <p>The alerts that it mutes will be notified again.</p>
      <Code>{matchersText(silence.matchers)}</Code>
    </Dialog>
  );
}

export function Silences() {
  const [form] = useParam('new');
  const [filter] = useParam('filter');
  const [expired, setExpired] = useParam('expired');
  const [expiring, setExpiring] = useState<Silence>();
  const fetched = useFetch('silences', ({ signal }) => loadSilences(signal), { timeless: true });
  const active = useActive();
  const refusal = useRefusal('silences');
  if (isAbsent(fetched.error)) return <Panel>{NO_RULER}</Panel>;

  const muted = Map.groupBy(
    active.data?.alerts.flatMap(({ silencedBy = [] }) => silencedBy) ?? [],
    (id) => id,
  );
  const columns: Column<Silence>[] = [
    ...COLUMNS,
    {
      title: 'Alerts',
      width: 72,
      unit: 'short',
      value: ({ id }) => muted.get(id)?.length ?? 0,
      render: ({ id, matchers }) =>
        muted.has(id) ? (
          <Link to={links.alerts({ filter: matchersText(matchers) })}>{muted.get(id)?.length}</Link>
        ) : (
          0
        ),
    },
    {
      title: 'Action',
      width: 104,
      render: (silence) =>
        silence.state === 'expired' ? (
          <LinkButton quiet to={links.newSilence(matchersText(silence.matchers))}>
            Recreate
          </LinkButton>
        ) : (
          <Button quiet disabled={Boolean(refusal)} title={refusal} onClick={() => setExpiring(silence)}>
            Expire
          </Button>
        ),
    },
  ];
  const { error } = parseFilter(filter);
  const shown = search(fetched.data ?? [], form ? '' : filter).filter(
    ({ state }) => expired || state !== 'expired',
  );
  return (
    <>
      <div className="toolbar">
        <FilterInput />
        <Checkbox
          label="Show expired"
          value={Boolean(expired)}
          onChange={(on) => setExpired(on ? 'true' : '')}
        />
        <LinkButton primary icon="plus" to={links.newSilence('')}>
          New silence
        </LinkButton>
      </div>
      {refusal && <Notice>{refusal}</Notice>}
      {error && !form && <Notice tone="danger">{error}</Notice>}
      <Panel flush>
        <Async
          of={fetched}
          isEmpty={() => shown.length === 0}
          empty={
            <Empty title={filter && !form ? 'No silence matches' : 'No silences'}>
              A silence stops the notifications of matching alerts for a while.
            </Empty>
          }
        >
          {() => <Table label="Silences" rows={shown} columns={columns} />}
        </Async>
      </Panel>
      {form === 'silence' && <SilenceForm active={active} />}
      {expiring && <Expire silence={expiring} onClose={() => setExpiring(undefined)} />}
    </>
  );
}
