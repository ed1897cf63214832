import { request } from '../../api/client';
import { useFetch } from '../../api/useFetch';
import { Async, Empty } from '../../components/Async';
import { Markdown } from '../../components/Markdown';
import { Panel } from '../../components/Panel';
import { root } from '../../lib/router';
import { isAbsent, type Alert } from './active';
import { Linked } from './parts';

/** The name of the built-in runbook at a URL. `ruler.external_url` may differ from the browser's address. */
function builtinName(url: string, { rule, generatorUrl }: Alert): string | undefined {
  const [, base, name] = /^(.*\/)runbooks\/([A-Za-z\d]+)$/.exec(url) ?? [];
  const isOwn =
    base === root.href ||
    generatorUrl?.startsWith(`${base}graph?`) ||
    rule?.annotations?.runbook_url?.includes('$externalURL');
  return isOwn ? name : undefined;
}

async function load(name: string, signal: AbortSignal): Promise<string> {
  try {
    const text = await (await request(`runbooks/${name}`, { signal })).text();
    return text.replace(/^# .*\n/, '');
  } catch (error) {
    if (isAbsent(error)) return '';
    throw error;
  }
}

/** A built-in runbook is shown in place. Any other is only linked, since the UI loads nothing from other hosts. */
export function Runbook({ alert }: { alert: Alert }) {
  const url = alert.annotations.runbook_url ?? alert.annotations.runbook ?? '';
  const name = builtinName(url, alert);
  const fetched = useFetch(name ?? null, ({ signal }) => load(name ?? '', signal), { timeless: true });
  const link = (
    <p className="alerts-text">
      <Linked text={url} />
    </p>
  );
  return (
    <Panel title="Runbook">
      {!url && <Empty title="None. Give the rule the annotation runbook_url." />}
      {name ? (
        <Async of={fetched}>{(text) => (text ? <Markdown>{text}</Markdown> : link)}</Async>
      ) : (
        url && link
      )}
    </Panel>
  );
}
