// Sets apart what nobody wants to be paged for: silenced incidents, and the findings about muted workloads.

import type { Finding } from '../../api/diagnosis';
import type { Workload } from '../../api/workloads';
import { alertId, type Alert } from '../alerts/active';
import type { KeptIncident } from '../incident/kept';
import { keyOf } from '../workloads/health';

export interface Listed {
  incidents: KeptIncident[];
  findings: Finding[];
}

export function splitQuiet(
  { incidents, findings }: Listed,
  alerts: Alert[] = [],
  workloads: Workload[] = [],
): Record<'loud' | 'quiet', Listed> {
  const silenced = new Set(alerts.filter(({ state }) => state === 'silenced').map(({ id }) => id));
  const isSilenced = (incident: KeptIncident): boolean => {
    const active = incident.alerts.filter(({ end }) => end === undefined);
    return active.length > 0 && active.every(({ labels }) => silenced.has(alertId(labels)));
  };
  const muted = new Set(
    workloads.flatMap(({ muted, cluster, namespace, name, services }) =>
      muted ? [name, ...services].map((own) => keyOf(cluster, namespace, own)) : [],
    ),
  );
  const isMuted = ({ cluster, object, affected }: Finding): boolean =>
    (affected.length > 0 ? affected : [object]).every(({ namespace, name }) =>
      muted.has(keyOf(cluster, namespace, name)),
    );
  const those = (isQuiet: boolean): Listed => ({
    incidents: incidents.filter((one) => isSilenced(one) === isQuiet),
    findings: findings.filter((one) => isMuted(one) === isQuiet),
  });
  return { loud: those(false), quiet: those(true) };
}
