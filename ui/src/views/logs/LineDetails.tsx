import { linesBetween, type Line } from '../../api/logs';
import { useFetch } from '../../api/useFetch';
import { Button, CopyButton, LinkButton } from '../../components/Button';
import { Link } from '../../components/Link';
import { links } from '../../lib/links';
import { selector, type Labels } from '../../lib/quote';
import { traceLink } from '../../lib/related';
import { setParams } from '../../lib/router';
import { plainText, traceOf } from './line';
import type { Field, Pick } from './query';

interface FilterProps {
  field: Field;
  value: string;
  onPick: Pick;
}

function FilterButtons({ field, value, onPick }: FilterProps) {
  const text = `${field.name}=${value.slice(0, 200)}`;
  return (
    <>
      <Button quiet icon="plus" label={`Filter by ${text}`} onClick={() => onPick(field, value, false)} />
      <Button quiet icon="minus" label={`Exclude ${text}`} onClick={() => onPick(field, value, true)} />
    </>
  );
}

/** The fields in a line's text. The server parses it, so the names are those that a filter needs. */
function useParsed({ ns, text, stream }: Line): { parser: string; parsed: Labels } {
  const parser = /^\s*\{/.test(text) ? 'json' : /(^|\s)[\w.]+=/.test(text) ? 'logfmt' : '';
  const query = `${selector(stream)} | ${parser}`;
  const { data } = useFetch(
    parser ? [query, String(ns)] : null,
    ({ signal }) => linesBetween(signal, query, [ns, ns + 1n], 100, 'forward'),
    { timeless: true },
  );
  return { parser, parsed: data?.find((line) => line.text === text)?.fields ?? {} };
}

/** An opened line: all its text, its labels and fields, and where it leads. */
export function LineDetails({ line, onPick }: { line: Line; onPick: Pick }) {
  const { stream, fields, text, ns } = line;
  const { parser, parsed } = useParsed(line);
  const found = traceOf(line);
  const rows = (values: [string, string][], parsers?: string[]) =>
    values.map(([name, value]) => (
      <div key={name} className="logs-field">
        <FilterButtons field={{ name, parsers }} value={value} onPick={onPick} />
        <span className="muted truncate" title={name}>
          {name}
        </span>
        <span>{value === found?.trace ? <Link to={traceLink(value, found.span)}>{value}</Link> : value}</span>
      </div>
    ));
  // A parser renames a field that the line has already, such as `trace_id`.
  const isCopy = (name: string, value: string): boolean => (fields[name] ?? stream[name]) === value;
  const extracted = Object.entries(parsed).filter(
    ([name, value]) =>
      !Object.hasOwn(fields, name) &&
      !name.startsWith('__') &&
      !isCopy(name.replace(/_extracted$/, ''), value),
  );
  const { cluster, namespace, workload, pod } = stream;
  return (
    <div className="logs-details">
      <pre>{plainText(text)}</pre>
      <div className="row">
        <Button
          quiet
          icon="logs"
          onClick={() => setParams({ context: String(ns), stream: selector(stream) })}
        >
          Show context
        </Button>
        {found && (
          <LinkButton quiet icon="traces" to={traceLink(found.trace, found.span)}>
            Trace
          </LinkButton>
        )}
        {workload && (
          <LinkButton
            quiet
            icon="workloads"
            to={links.workloads({ cluster, namespace, name: workload, pod })}
          >
            Workload
          </LinkButton>
        )}
        <CopyButton text={text} label="Copy the line" />
      </div>
      <div className="logs-fields">
        <div role="group" aria-label="Fields of the line">
          {rows(extracted, [parser])}
          {rows(Object.entries(fields), [])}
        </div>
        <div role="group" aria-label="Labels of the line">
          {rows(Object.entries(stream))}
        </div>
      </div>
    </div>
  );
}
