// The data of each target. It is the same on every run, apart from its times.

import { samples, type Server, type TestSpan } from '../../ui/tests/harness';

export const TRACE = 'ab'.repeat(16);

const hex = (n: number, length: number): string => n.toString(16).padStart(length, '0');

/** JSON lines from 20 pods over 50 minutes. One in a hundred has a stack trace. */
export async function pushLines(server: Server, count: number): Promise<void> {
  const [pods, start] = [20, Date.now() - 3_000_000];
  for (let pod = 0; pod < pods; pod++) {
    const lines = Array.from({ length: count / pods }, (_, i): [number, string] => {
      const n = i * pods + pod;
      const fields = {
        level: n % 17 === 0 ? 'error' : 'info',
        msg: `request ${n} completed`,
        path: `/api/orders/${(n * 7919) % 10_000}`,
        status: n % 17 === 0 ? 500 : 200,
        duration_ms: (n * 31) % 900,
        trace_id: hex(n + 1, 32),
        stack: n % 100 === 0 ? 'at shop.Orders.load(Orders.java:42) '.repeat(40) : undefined,
      };
      return [start + (n * 3_000_000) / count, JSON.stringify(fields)];
    });
    await server.pushLogs({ namespace: 'load', app: `app-${pod % 5}`, pod: `pod-${pod}` }, lines);
  }
}

/** Each span has four children. */
export async function pushTrace(server: Server, count: number): Promise<void> {
  const spans: TestSpan[] = [];
  for (let i = 0; i < count; i++) {
    const parent = i > 0 ? spans[Math.floor((i - 1) / 4)] : undefined;
    const durationMs = parent ? parent.durationMs / 4 : 20_000;
    spans.push({
      traceId: TRACE,
      spanId: hex(i + 1, 16),
      parentSpanId: parent?.spanId,
      service: `service-${i % 12}`,
      name: `operation ${i}`,
      start: parent ? parent.start + ((i - 1) % 4) * durationMs : Date.now() - 60_000,
      durationMs,
      error: i % 97 === 96,
      attributes: {
        'http.request.method': 'GET',
        'url.path': `/api/orders/${i}`,
        'server.address': 'orders.shop.svc',
        'db.query.text': 'SELECT id, total FROM orders WHERE customer = $1',
      },
      resource: { 'k8s.namespace.name': 'load', 'k8s.pod.name': `pod-${i % 12}` },
    });
  }
  for (let i = 0; i < count; i += 1000) await server.pushSpans(spans.slice(i, i + 1000));
}

/** A tree of `count` frames, in which each calls three others and no two have the same name. */
export async function pushTree(server: Server, count: number, time: number, salt: number): Promise<void> {
  const stacks: string[] = [];
  for (let i = 0; i < count; i++) {
    const name = `pkg${i % 40}.Func${i}`;
    stacks.push(i === 0 ? name : `${stacks[Math.floor((i - 1) / 3)]};${name}`);
  }
  await server.pushProfile(
    'load',
    time,
    Object.fromEntries(stacks.map((stack, i) => [stack, 1 + ((i * salt) % 13)])),
  );
}

export async function pushSeries(server: Server, count: number): Promise<void> {
  for (let first = 0; first < count; first += 50) {
    const series = Array.from({ length: 50 }, (_, i) => ({
      name: 'load_ratio',
      labels: { pod: `pod-${first + i}` },
      samples: samples(240, (step) => first + i + 40 * Math.sin(step / 9 + i)),
    }));
    await server.pushMetrics(series);
  }
}
