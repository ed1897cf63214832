import { Notice } from '../../components/Async';
import { Link } from '../../components/Link';
import { formatCount } from '../../lib/format';
import { links } from '../../lib/links';
import { ownSeries, queryNow, usePresent } from './load';

const FEATURES = [
  { feature: 'tracing', signal: 'traces', name: 'tracing', missing: 'spans and request metrics' },
  { feature: 'tls', signal: 'traces', name: 'TLS tracing', missing: 'the spans of encrypted requests' },
  { feature: 'tcp', signal: 'traces', name: 'TCP metrics', missing: 'failed connections and TCP metrics' },
  { feature: 'profiling', signal: 'profiles', name: 'profiling', missing: 'CPU profiles' },
];
const NODES_NAMED = 3;

interface Props {
  /** Only the probes that produce it. */
  signal?: 'traces' | 'profiles';
  cluster?: string;
  node?: string;
}

/** Names the nodes whose eBPF probes could not load. Renders nothing if there are none, or if the query fails. */
export function FailedProbes({ signal, cluster, node }: Props) {
  const matchers = ownSeries({ cluster: cluster || undefined, instance: node });
  const query = `sextant_agent_ebpf_failed${matchers} == 1`;
  const { data = [] } = usePresent(query, (abort) => queryNow(abort, query));
  return FEATURES.filter((one) => !signal || one.signal === signal).map(({ feature, name, missing }) => {
    const nodes = data
      .filter(({ labels }) => labels.feature === feature)
      .map(({ labels }) => labels.instance);
    return (
      nodes.length > 0 && (
        <Notice key={feature} tone="warning">
          The probes for eBPF {name} could not load on{' '}
          <Link to={links.metrics({ query, tab: 'table' })}>
            {nodes.length > NODES_NAMED ? formatCount(nodes.length, 'node') : nodes.join(', ')}
          </Link>
          , so {missing} from there are missing. The agent's log and <code>sextant-agent check</code> name the
          cause.
        </Notice>
      )
    );
  });
}
