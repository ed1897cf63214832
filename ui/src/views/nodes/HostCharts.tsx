// The CPU, memory, disks and network of a host, from the agent or node_exporter.

import { QueryChart } from '../../chart/QueryChart';
import type { Marker } from '../../chart/types';
import { selector } from '../../lib/quote';
import { useRange } from '../../lib/range';
import { rateWindow } from '../../lib/time';
import { DISKS, type Node } from './list';

/** Their traffic also passes another device, so they count only on a host that has no other. */
const VIRTUAL_NETWORKS = 'device!~"lo|(veth|cali|lxc|cni|flannel|docker|br-|cilium|tunl).*"';
const VIRTUAL_DISKS = 'device!~"(dm-|md|loop|ram).*"';

export function HostCharts({ node, markers }: { node: Node; markers?: Marker[] }) {
  const window = rateWindow(useRange());
  const of = (...more: string[]): string =>
    selector({ cluster: node.cluster ?? '', instance: node.instance }, ...more);
  const rate = (metric: string, matcher: string): string => `rate(${metric}${of(matcher)}[${window}])`;
  const both = (matcher: string, metrics: Record<string, string>) =>
    Object.entries(metrics).map(([name, metric]) => ({
      name,
      query: `sum(${rate(metric, matcher)}) or sum(${rate(metric, 'device!="lo"')})`,
    }));
  const cores = `count(node_cpu_seconds_total${of('mode="idle"')})`;
  const memory = `node_memory_MemTotal_bytes${of()}`;
  const capacity = { color: 'var(--text-muted)', dashed: true };
  const free = `node_filesystem_avail_bytes${of(DISKS)} / (node_filesystem_size_bytes${of(DISKS)} > 0)`;
  return (
    <div className="columns-3">
      <QueryChart
        title="CPU"
        unit="percentunit"
        stack
        markers={markers}
        queries={[
          {
            query: `sum by (mode) (${rate('node_cpu_seconds_total', 'mode=~"user|system|iowait|nice|softirq|irq|steal"')}) / on () group_left sum(${rate('node_cpu_seconds_total', 'mode!=""')})`,
          },
        ]}
      />
      <QueryChart
        title="Memory"
        unit="bytes"
        markers={markers}
        queries={[
          { name: 'Used', query: `${memory} - node_memory_MemAvailable_bytes${of()}` },
          { name: 'Total', query: memory, ...capacity },
        ]}
      />
      <QueryChart
        title="Load"
        markers={markers}
        queries={[
          { name: 'Over a minute', query: `node_load1${of()}` },
          { name: 'CPUs', query: cores, ...capacity },
        ]}
      />
      <QueryChart
        title="Disk space used"
        unit="percentunit"
        max={1}
        markers={markers}
        queries={[{ query: `topk(8, max by (mountpoint) (1 - ${free}))` }]}
      />
      <QueryChart
        title="Disk I/O"
        unit="binBps"
        markers={markers}
        queries={both(VIRTUAL_DISKS, {
          Read: 'node_disk_read_bytes_total',
          Written: 'node_disk_written_bytes_total',
        })}
      />
      <QueryChart
        title="Network"
        unit="binBps"
        markers={markers}
        queries={both(VIRTUAL_NETWORKS, {
          Received: 'node_network_receive_bytes_total',
          Sent: 'node_network_transmit_bytes_total',
        })}
      />
    </div>
  );
}
