// Empty states, each with the configuration that would fill the view.

import { Empty } from '../../components/Async';
import { root } from '../../lib/router';

const upgrade = (setting: string): string =>
  `helm upgrade sextant deploy/helm/sextant -n sextant \\\n  --reset-then-reuse-values --set ${setting}`;

export function NoKubernetes({ title }: { title: string }) {
  return (
    <Empty title={title} config="sextant --agent.kubeconfig ~/.kube/config --agent.cluster prod">
      The cluster agent records the objects and events of Kubernetes. Install the Helm chart, or start Sextant
      with a kubeconfig:
    </Empty>
  );
}

export function NoHosts() {
  return (
    <Empty title="No host metrics" config={`sextant-agent --agent.url ${root.href.slice(0, -1)}`}>
      Start Sextant with <code>--agent.host-metrics=true</code>, or run an agent on each host:
    </Empty>
  );
}

export function NoSpans({ title }: { title: string }) {
  return (
    <Empty title={title} config={upgrade('ebpf.tracing=true')}>
      This comes from traces. Point an OpenTelemetry SDK at Sextant, or let the agents trace with eBPF:
    </Empty>
  );
}

export function NoProfiles() {
  return (
    <Empty title="No profiles" config={upgrade('ebpf.profiling=true')}>
      Point a Pyroscope SDK at Sextant, or let the agents profile with eBPF:
    </Empty>
  );
}

export function NoLogs() {
  return (
    <Empty title="No log lines in this time range" config={upgrade('agents.node.logs.pods=true')}>
      The node agents collect the logs of pods:
    </Empty>
  );
}
