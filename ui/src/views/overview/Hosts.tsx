// The overview without Kubernetes: this host, or another that has an agent.

import { Meter, Stat } from '../../components/Badge';
import { Select } from '../../components/Form';
import { Link } from '../../components/Link';
import { Panel } from '../../components/Panel';
import { formatValue } from '../../lib/format';
import { links } from '../../lib/links';
import { useParam } from '../../lib/router';
import { HostCharts } from '../nodes/HostCharts';
import type { Node } from '../nodes/list';
import { HealthBadge, problemsText } from '../workloads/health';
import { NoHosts } from '../workloads/Missing';

export default function Hosts({ hosts }: { hosts: Node[] }) {
  const [chosen, setChosen] = useParam('host');
  const host = hosts.find(({ name }) => name === chosen) ?? hosts[0];
  if (!host) {
    return (
      <Panel>
        <NoHosts />
      </Panel>
    );
  }
  const shares = { 'CPU used': host.cpu, 'Memory used': host.memory, 'Fullest disk': host.disk };
  return (
    <>
      <div className="toolbar">
        <h2>
          Host <Link to={links.nodes({ cluster: host.cluster, name: host.name })}>{host.name}</Link>
        </h2>
        <HealthBadge of={host} />
        <span className="grow">{problemsText(host)}</span>
        {hosts.length > 1 && (
          <Select
            label="Host"
            options={hosts.map(({ name }) => name)}
            value={host.name}
            onChange={setChosen}
          />
        )}
      </div>
      <div className="stats">
        {Object.entries(shares).map(([label, share]) => (
          <Stat key={label} label={label} value={formatValue(share, 'percentunit', 0)}>
            <Meter label={label} value={share ?? 0} />
          </Stat>
        ))}
      </div>
      <HostCharts node={host} />
    </>
  );
}
