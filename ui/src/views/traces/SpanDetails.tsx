import { valueText, type KeyValue } from '../../api/traces';
import { Notice } from '../../components/Async';
import { Facts } from '../../components/Badge';
import { Button, LinkButton } from '../../components/Button';
import { Link } from '../../components/Link';
import { Panel } from '../../components/Panel';
import { formatValue } from '../../lib/format';
import { links } from '../../lib/links';
import { attributeOf } from '../../lib/place';
import { traceAttribute } from '../../lib/quote';
import { traceLink } from '../../lib/related';
import { setParams, type Target } from '../../lib/router';
import { literalOf, withCondition } from './query';
import { nearbyLogs, spanLogs } from './related';
import { errorOf, hexOf, millisBetween, type Span, type Trace } from './trace';

/** A value links to the search for other spans that have it. */
function Attributes({ scope, of = [], query }: { scope: string; of?: KeyValue[]; query: string }) {
  return (
    <dl className="traces-attributes">
      {of.map(({ key, value }, index) => {
        const [field, text] = [traceAttribute(scope, key), valueText(value)];
        const literal = text.length <= 300 && !text.includes('\n') && literalOf(field, value);
        return (
          <div key={index}>
            <dt>{key}</dt>
            <dd>
              {literal ? (
                <Link
                  title="Find spans with this value"
                  to={links.traces({ query: withCondition(query, field, '=', literal) })}
                >
                  {text}
                </Link>
              ) : (
                <pre tabIndex={0}>{text}</pre>
              )}
            </dd>
          </div>
        );
      })}
    </dl>
  );
}

interface Props {
  trace: Trace;
  span: Span;
  profile: Target;
  /** The search that an attribute is added to. */
  query: string;
}

export function SpanDetails({ trace, span, profile, query }: Props) {
  const { raw, resource } = span;
  const [cluster, namespace, pod] = (['cluster', 'namespace', 'pod'] as const).map(
    (name) => resource[attributeOf(name)],
  );
  const workload = ['deployment', 'statefulset', 'daemonset']
    .map((kind) => resource[`k8s.${kind}.name`])
    .find(Boolean);
  const close = (
    <Button quiet icon="close" label="Close the span" onClick={() => setParams({ span: null })} />
  );
  return (
    <Panel title={span.name || 'Span'} className="traces-details" flush actions={close}>
      <div className="scroll stack">
        <div className="toolbar">
          <LinkButton icon="logs" to={spanLogs(span)} title="The lines of this service that name the trace">
            Span logs
          </LinkButton>
          <LinkButton icon="profiles" to={profile}>
            Span profile
          </LinkButton>
          <Button icon="search" label="Zoom to this span" onClick={() => setParams({ zoom: span.id })} />
        </div>
        {span.failed && <Notice tone="danger">{errorOf(span) ?? 'The span failed.'}</Notice>}
        <Facts
          facts={{
            Service: namespace ? (
              <Link to={links.workloads({ cluster, namespace, name: workload ?? span.service, pod })}>
                {span.service}
              </Link>
            ) : (
              span.service
            ),
            Duration: formatValue(span.duration, 'ms'),
            Start: `+${formatValue(span.start, 'ms')}`,
            Kind: raw.kind?.toString().replace('SPAN_KIND_', '').toLowerCase(),
            Library: span.scope,
            'Span id': <code>{span.id}</code>,
            Nearby: <Link to={nearbyLogs(trace, span)}>All logs of the {pod ? 'pod' : 'service'}</Link>,
          }}
        />
        {raw.attributes && (
          <section>
            <h3>Attributes</h3>
            <Attributes scope="span" of={raw.attributes} query={query} />
          </section>
        )}
        {raw.events?.map((event, index) => (
          <section key={index}>
            <h3>
              Event: {event.name}{' '}
              <span className="muted small">
                at {formatValue(millisBetween(trace.origin, event.timeUnixNano), 'ms')}
              </span>
            </h3>
            <Attributes scope="event" of={event.attributes} query={query} />
          </section>
        ))}
        {raw.links && (
          <section>
            <h3>Linked traces</h3>
            {raw.links.map(({ traceId, spanId }, index) => (
              <div key={index} className="mono truncate">
                <Link to={traceLink(hexOf(traceId), hexOf(spanId))}>{hexOf(traceId)}</Link>
              </div>
            ))}
          </section>
        )}
        <section>
          <h3>Resource</h3>
          <Attributes scope="resource" of={span.resourceAttributes} query={query} />
        </section>
      </div>
    </Panel>
  );
}
