// Empty states, each with the configuration that would fill the view.

import { NoData } from '../../components/Async';
import { root } from '../../lib/router';

const upgrade = (setting: string): string =>
  `helm upgrade sextant deploy/helm/sextant -n sextant \\\n  --reset-then-reuse-values --set ${setting}`;

export function NoKubernetes({ title }: { title: string }) {
  return (
    <NoData title={title} config="sextant --agent.kubeconfig ~/.kube/config --agent.cluster prod">
      The cluster agent records the objects and events of Kubernetes. Install the Helm chart, or start Sextant
      with a kubeconfig:
    </NoData>
  );
}

export function NoHosts() {
  return (
    <NoData title="No host metrics" config={`sextant-agent --agent.url ${root.href.slice(0, -1)}`}>
      Start Sextant with <code>--agent.host-metrics=true</code>, or run an agent on each host:
    </NoData>
  );
}

export function NoSpans({ title }: { title: string }) {
  return (
    <NoData title={title} config={upgrade('ebpf.tracing=true')}>
      This comes from traces. Point an OpenTelemetry SDK at Sextant, or let the agents trace with eBPF:
    </NoData>
  );
}

export function NoRequests({ title, unmatched = [] }: { title: string; unmatched?: string[] }) {
  const [first] = unmatched;
  if (first) {
    const row = `- name: own\n      side: service\n      count: ${first}\n      failures: ['{code=~"5.."}']\n      unknown: ['{code=""}']`;
    return (
      <NoData title={title} config={`querier:\n  diagnosis_sources:\n    ${row}`}>
        No source knows {unmatched.join(', ')}, so no alert tells of failed requests. Add a source, with the
        label that has the outcome:
      </NoData>
    );
  }
  return (
    <NoData title={title} config={upgrade('ebpf.tracing=true')}>
      This comes from traces, or from the metrics of a mesh, an ingress, Micrometer or an OpenTelemetry SDK.
      Send any of them, or let the agents trace with eBPF:
    </NoData>
  );
}

export function NoProfiles() {
  return (
    <NoData title="No profiles" config={upgrade('ebpf.profiling=true')}>
      Point a Pyroscope SDK at Sextant, or let the agents profile with eBPF:
    </NoData>
  );
}

export function NoLogs() {
  return (
    <NoData title="No log lines in this time range" config={upgrade('agents.node.logs.pods=true')}>
      The node agents collect the logs of pods:
    </NoData>
  );
}
