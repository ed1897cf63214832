// Services as boxes and calls as arrows, from left to right.

import { Graph as Layout, layout, type EdgeLabel, type GraphLabel, type NodeLabel } from '@dagrejs/dagre';
import { useEffect, useMemo, useRef } from 'react';
import { Icon } from '../../components/Icon';
import { Link } from '../../components/Link';
import { useSize } from '../../lib/dom';
import { formatValue } from '../../lib/format';
import { errorShare, latency, toneOf, tracesOfCall, type Call, type Service, type Traffic } from './calls';

const BOX = { width: 132, height: 46 };
const LABEL = { width: 84, height: 34 };
/** A larger graph scrolls, so that its text stays readable. */
const ZOOM_MIN = 0.85;

function arrange(services: Service[], calls: Call[]) {
  const graph = new Layout<GraphLabel, NodeLabel, EdgeLabel>();
  graph.setGraph({ rankdir: 'LR', nodesep: 22, edgesep: 10, ranksep: 40, marginx: 16, marginy: 16 });
  // The library keeps nodes in plain objects, where a name such as `__proto__` is not safe.
  const ids = new Map(services.map(({ name }, index) => [name, `n${index}`]));
  const id = (name: string): string => ids.get(name) ?? '';
  for (const { name } of services) graph.setNode(id(name), { ...BOX });
  for (const { client, server } of calls) graph.setEdge(id(client), id(server), { ...LABEL, labelpos: 'c' });
  layout(graph);
  const { width = 0, height = 0 } = graph.graph();
  const boxes = services.map((service) => {
    const { x = 0, y = 0 } = graph.node(id(service.name));
    return { service, x, y };
  });
  const arrows = calls.map((call) => {
    const { x = 0, y = 0, points = [] } = graph.edge(id(call.client), id(call.server));
    const side = (name: string, towards = 0) => {
      const { x = 0, y = 0 } = graph.node(id(name));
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
  return traffic.failures > 0 ? `${formatValue(errorShare(traffic), 'percentunit')} errors` : '';
}

interface Props {
  /** Keep the identity of both between renders: the layout is slow. */
  services: Service[];
  calls: Call[];
  expanded: string[];
  selected: string;
  errorsOnly: boolean;
  onPick: (name: string) => void;
}

export function Graph({ services, calls, expanded, selected, errorsOnly, onPick }: Props) {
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
              <path d={path} fill="none" />
              <path d={head} />
            </g>
          ))}
        </svg>
        {boxes.map(({ service, x, y }) => {
          const { name, callers, callees } = service;
          const hidden = [...callers, ...callees].filter(
            (call) => !shown.has(call) && call.client !== call.server && (!errorsOnly || call.failures > 0),
          ).length;
          return (
            <button
              key={name}
              type="button"
              className={`map-service tone-${toneOf(service)}`}
              style={centered(x, y, BOX)}
              title={hidden > 0 ? `${name}\nCalls that are not drawn: ${hidden}` : name}
              aria-label={name}
              aria-expanded={expanded.includes(name)}
              aria-current={name === selected}
              onClick={() => onPick(name)}
            >
              <span className="row">
                {callers.some(({ type }) => type === 'database') && <Icon name="sql" size={13} />}
                <span className="strong truncate grow">{name}</span>
                {hidden > 0 && <span className="map-hidden">+{hidden}</span>}
              </span>
              <span className="toned small truncate">
                {errorsText(service) ||
                  (service.requests > 0 ? formatValue(service.requests, 'reqps') : 'Client only')}
              </span>
            </button>
          );
        })}
        {arrows.map(({ call, x, y }, index) => (
          <Link
            key={index}
            className={`map-call tone-${toneOf(call)}`}
            style={centered(x, y, LABEL)}
            title={`Traces from ${call.client} to ${call.server}`}
            to={tracesOfCall(call, errorsOnly)}
          >
            <span>{`${formatValue(call.requests, 'cps')} · ${formatValue(latency(call), 's')}`}</span>
            {call.failures > 0 && <span>{errorsText(call)}</span>}
          </Link>
        ))}
      </div>
    </div>
  );
}
