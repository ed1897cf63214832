// Services as boxes and calls as arrows, from left to right.

import { Graph as Layout, layout, type EdgeLabel, type GraphLabel, type NodeLabel } from '@dagrejs/dagre';
import { useEffect, useMemo, useRef } from 'react';
import type { Latencies } from '../../api/workloads';
import { Icon } from '../../components/Icon';
import { Link } from '../../components/Link';
import { useSize } from '../../lib/dom';
import { formatValue } from '../../lib/format';
import { errorShareText, hasUnknownErrors, latencyText, rateText } from '../workloads/figures';
import { healthRank, HEALTHS, isUnhealthy } from '../workloads/health';
import { subjectLink, whereOf } from '../workloads/subject';
import { toneOf, waitingText, type Call, type LatenciesOf, type Service, type Traffic } from './calls';
import { hasTraces, tracesOfCall } from './traces';

const BOX = { width: 132, height: 60 };
const LABEL = { width: 124, height: 48 };
/** A larger graph scrolls, so that its text stays readable. */
const ZOOM_MIN = 0.85;

function arrange(services: Service[], calls: Call[]) {
  const graph = new Layout<GraphLabel, NodeLabel, EdgeLabel>();
  graph.setGraph({ rankdir: 'LR', nodesep: 22, edgesep: 10, ranksep: 40, marginx: 16, marginy: 16 });
  // The library keeps nodes in plain objects, where a name such as `__proto__` is not safe.
  const ids = new Map(services.map((service, index) => [service, `n${index}`]));
  const id = (service: Service): string => ids.get(service) ?? '';
  for (const service of services) graph.setNode(id(service), { ...BOX });
  for (const { client, server } of calls) graph.setEdge(id(client), id(server), { ...LABEL, labelpos: 'c' });
  layout(graph);
  const { width = 0, height = 0 } = graph.graph();
  const boxes = services.map((service) => {
    const { x = 0, y = 0 } = graph.node(id(service));
    return { service, x, y };
  });
  const arrows = calls.map((call) => {
    const { x = 0, y = 0, points = [] } = graph.edge(id(call.client), id(call.server));
    const side = (service: Service, towards = 0) => {
      const { x = 0, y = 0 } = graph.node(id(service));
      return { x: x + (Math.sign(towards - x) * BOX.width) / 2, y };
    };
    const route = [
      side(call.client, points[1]?.x),
      ...points.slice(1, -1),
      side(call.server, points.at(-2)?.x),
    ];
    const path = route.map((point, index) => {
      const last = route[index - 1];
      if (!last) return `M${point.x} ${point.y}`;
      const middle = (last.x + point.x) / 2;
      return `C${middle} ${last.y} ${middle} ${point.y} ${point.x} ${point.y}`;
    });
    const [end = { x, y }, before = end] = route.toReversed();
    const back = Math.sign(before.x - end.x) * 7;
    return { call, x, y, path: path.join(''), head: `M${end.x} ${end.y}l${back} -3.5v7z` };
  });
  return { width, height, boxes, arrows };
}

function errorsText(traffic: Traffic): string {
  return traffic.failures > 0 ? `${errorShareText(traffic)} errors` : '';
}

function trafficText(call: Call, latencies?: Latencies): string {
  const { sent = 0, received = 0 } = call.figures;
  if (call.isTcpOnly) return `TCP · ${formatValue(sent + received, 'binBps')}`;
  return [rateText(call), latencyText(call, latencies)].filter(Boolean).join(' · ');
}

const unknownText = (traffic: Traffic): string => (hasUnknownErrors(traffic) ? 'errors unknown' : '');

function loadText(service: Service): string {
  if (!service.workloads[0]?.requests) {
    if (service.callers.length === 0) return 'Client only';
    if (service.callers.every(({ isTcpOnly }) => isTcpOnly)) return 'TCP only';
  }
  return unknownText(service) || formatValue(service.rate, 'reqps');
}

/** Of the workload whose figures it shows. */
function placeText(service: Service): string {
  const [first, ...others] = service.workloads;
  if (!first || others.length === 0) return whereOf(service);
  return `${first.name === service.name ? whereOf(first) : first.name}, 1 of ${others.length + 1}`;
}

/** The frame of a box shows health. An end that is no workload has only the errors of its callers. */
function frameTone(service: Service): string {
  const [worst] = service.workloads.toSorted((a, b) => healthRank(a) - healthRank(b));
  if (!worst) return toneOf(service);
  return isUnhealthy(worst) ? HEALTHS[worst.health].tone : 'neutral';
}

interface Props {
  /** Keep the identity of both between renders: the layout is slow. */
  services: Service[];
  calls: Call[];
  latenciesOf?: LatenciesOf;
  expanded: string[];
  selected: string;
  errorsOnly: boolean;
  onPick: (id: string) => void;
}

export function Graph({ services, calls, latenciesOf, expanded, selected, errorsOnly, onPick }: Props) {
  const host = useRef<HTMLDivElement>(null);
  const size = useSize(host);
  const { width, height, boxes, arrows } = useMemo(() => arrange(services, calls), [services, calls]);
  const zoom = Math.max(ZOOM_MIN, Math.min(1, (size.width - 2) / width, (size.height - 2) / height));
  const shown = new Set(calls);
  useEffect(() => {
    host.current
      ?.querySelector('[aria-current=true]')
      ?.scrollIntoView({ block: 'nearest', inline: 'nearest' });
  }, [selected, width, height, zoom]);
  const centered = (x: number, y: number, box: typeof BOX) => ({
    ...box,
    left: x - box.width / 2,
    top: y - box.height / 2,
  });
  return (
    <div ref={host} className="map-view" role="group" aria-label="Graph">
      <div className="map-graph" style={{ width, height, zoom }}>
        <svg width={width} height={height} aria-hidden>
          {arrows.map(({ call, path, head }, index) => (
            <g key={index} className={`map-arrow tone-${toneOf(call)}`}>
              <path
                d={path}
                fill="none"
                strokeDasharray={call.isTcpOnly || hasUnknownErrors(call) ? '5 4' : undefined}
              />
              <path d={head} />
            </g>
          ))}
        </svg>
        {boxes.map(({ service, x, y }) => {
          const { id, name, callers, callees } = service;
          const hidden = [...callers, ...callees].filter(
            (call) => !shown.has(call) && call.client !== call.server && (!errorsOnly || call.failures > 0),
          ).length;
          return (
            <button
              key={id}
              type="button"
              className={`map-service tone-${frameTone(service)}`}
              style={centered(x, y, BOX)}
              title={hidden > 0 ? `${id}\nCalls that are not drawn: ${hidden}` : id}
              aria-expanded={expanded.includes(id)}
              aria-current={id === selected}
              onClick={() => onPick(id)}
            >
              <span className="row">
                {callers.some(({ requests }) => requests?.database) && <Icon name="sql" size={13} />}
                <span className="strong truncate grow">{name}</span>
                {hidden > 0 && <span className="map-hidden">+{hidden}</span>}
              </span>
              <span className="muted small truncate">{placeText(service)}</span>
              <span className={`toned tone-${toneOf(service)} small truncate`}>
                {errorsText(service) || loadText(service)}
              </span>
            </button>
          );
        })}
        {arrows.map(({ call, x, y }, index) => (
          <Link
            key={index}
            className={`map-call tone-${toneOf(call)}`}
            style={centered(x, y, LABEL)}
            title={`${hasTraces(call) ? 'Traces' : 'Calls'} from ${call.client.name} to ${call.server.name}`}
            to={hasTraces(call) ? tracesOfCall(call, errorsOnly) : subjectLink(call.server)}
          >
            {[
              trafficText(call, latenciesOf?.(call)),
              errorsText(call) || (!call.isTcpOnly && unknownText(call)),
              call.reasons.find((reason) => reason !== 'error'),
              waitingText(call),
            ].map(
              (text, line) =>
                text && (
                  <span key={line} className="truncate">
                    {text}
                  </span>
                ),
            )}
          </Link>
        ))}
      </div>
    </div>
  );
}
