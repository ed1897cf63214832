// The calls of a service, as requests or as TCP connections.

import { Link } from '../../components/Link';
import { Table, type Column } from '../../components/Table';
import { errorShare, errorShareText, figureText, isEstimated } from '../workloads/traffic';
import {
  nameFrom,
  toneOf,
  waitingText,
  type Call,
  type Figure,
  type Quantile,
  type Quantiles,
  type Service,
  type Traffic,
} from './calls';
import { tracesOfCall } from './traces';

export const ERRORS: Column<Traffic> = {
  title: 'Errors',
  width: 84,
  unit: 'percentunit',
  value: errorShare,
  render: (row) => <span className={`toned tone-${toneOf(row)}`}>{errorShareText(row)}</span>,
};

const figure = (title: string, name: Figure, unit: string, width = 76): Column<Call> => ({
  title,
  width,
  unit,
  value: ({ figures }) => figures[name],
});

const latency = (name: Quantile, quantiles?: Quantiles): Column<Call> => ({
  title: name,
  width: 84,
  unit: 's',
  value: (call) => quantiles?.(call, name),
  render: (call) => figureText(call, quantiles?.(call, name), 's'),
});

const requestsOf = ({ figures: { requests = 0 }, estimated }: Call): number | undefined =>
  requests + estimated || undefined;

const requestColumns = (quantiles?: Quantiles): Column<Call>[] => [
  {
    title: 'Requests',
    width: 84,
    unit: 'cps',
    value: requestsOf,
    render: (call) => figureText(call, requestsOf(call), 'cps'),
  },
  ERRORS,
  {
    title: 'Problems',
    minWidth: 170,
    value: (call) =>
      [...call.reasons, waitingText(call), isEstimated(call) && 'only estimates'].filter(Boolean).join(', '),
  },
  latency('p50', quantiles),
  latency('p95', quantiles),
  latency('p99', quantiles),
];

const tcpColumns = (quantiles?: Quantiles): Column<Call>[] => [
  figure('Opened', 'opened', 'cps'),
  figure('Refused', 'refused', 'cps'),
  figure('Timed out', 'timedOut', 'cps', 88),
  figure('Reset', 'reset', 'cps'),
  figure('Retransmits', 'retransmissions', 'cps', 98),
  { title: 'RTT p95', width: 76, unit: 's', value: (call) => quantiles?.(call, 'rtt') },
  figure('Sent', 'sent', 'binBps', 90),
  figure('Received', 'received', 'binBps', 90),
];

interface Props {
  of: Service;
  calls: Call[];
  quantiles?: Quantiles;
  layer: 'requests' | 'tcp';
  errorsOnly: boolean;
}

export function CallTable({ of, calls, quantiles, layer, errorsOnly }: Props) {
  const traces: Column<Call> = {
    title: 'Traces',
    width: 66,
    render: (call) => call.figures.requests && <Link to={tracesOfCall(call, errorsOnly)}>Traces</Link>,
  };
  const columns: Column<Call>[] = [
    { title: 'From', value: ({ client }) => nameFrom(of, client) },
    { title: 'To', value: ({ server }) => nameFrom(of, server) },
    ...(layer === 'tcp' ? tcpColumns(quantiles) : [...requestColumns(quantiles), traces]),
  ];
  return <Table label="Calls" rows={calls} columns={columns} sortParam="callSort" maxHeight={196} />;
}
