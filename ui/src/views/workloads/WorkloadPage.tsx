// One workload or service, with all its signals.

import { useDiagnosis, type Component } from '../../api/diagnosis';
import { useChangeMarkers } from '../../api/markers';
import { useFetch } from '../../api/useFetch';
import { loadWorkload, type Subject, type WorkloadDetails } from '../../api/workloads';
import { Async, Notice } from '../../components/Async';
import { Ago, Stat } from '../../components/Badge';
import { LinkButton } from '../../components/Button';
import { Page } from '../../components/Page';
import { Panel } from '../../components/Panel';
import { links } from '../../lib/links';
import { useParam } from '../../lib/router';
import type { Alert } from '../alerts/active';
import { IncidentList } from '../incident/IncidentList';
import { idOf } from '../map/calls';
import { Callers } from './Callers';
import { GoldenSignals, Usage } from './Charts';
import { Coverage } from './Coverage';
import { FiringAlerts } from './FiringAlerts';
import { HealthBadge, problemsText } from './health';
import { changeScope, SignalTabs } from './SignalTabs';
import { subjectLink, whereOf } from './subject';
import { Warnings } from './Warnings';

const CHOICES_MAX = 20;

interface Props {
  of: WorkloadDetails;
}

/** The Alertmanager's copy of an alert may have more labels. */
const isAbout = ({ alerts }: WorkloadDetails, { labels }: Alert): boolean =>
  alerts.some((own) => Object.entries(own).every(([name, value]) => labels[name] === value));

function Summary({ of }: Props) {
  const [tab] = useParam('tab');
  const { cluster, namespace, name, desired, ready = 0 } = of;
  const others = of.services.filter((service) => service !== name);
  return (
    <div className="workloads-summary" role="group" aria-label="Summary">
      <div className="toolbar grow">
        <HealthBadge of={of} />
        <span className="muted">{[of.kind ?? 'Service', whereOf(of)].filter(Boolean).join(' in ')}</span>
        {others.length > 0 && <span className="muted truncate">serves as {others.join(', ')}</span>}
        {desired !== undefined && !of.schedule && of.problems.length === 0 && (
          <span>{`${ready} of ${desired} ready`}</span>
        )}
        <span className="truncate" title={problemsText(of)}>
          {problemsText(of)}
        </span>
        {of.pod && of.pod !== name && (
          <LinkButton
            quiet
            icon="close"
            title="Show all pods"
            to={subjectLink({ ...of, pod: undefined }, { tab })}
          >
            Pod {of.pod}
          </LinkButton>
        )}
      </div>
      <LinkButton
        quiet
        icon="workloads"
        label="Other places"
        to={links.workloads({ cluster: undefined, namespace: undefined, search: name })}
      >
        <span className="workloads-wide">Other places</span>
      </LinkButton>
      <LinkButton
        quiet
        icon="map"
        label="Service map"
        to={links.map({ cluster, namespace, service: of.environment ? idOf(of) : (of.services[0] ?? name) })}
      >
        <span className="workloads-wide">Service map</span>
      </LinkButton>
    </div>
  );
}

/** The incidents that it causes or suffers from. */
function Incidents({ of }: Props) {
  // The overview shares this diagnosis, and it also sees the callers in other namespaces.
  const all = useDiagnosis({ cluster: of.cluster }).data?.findings ?? [];
  const isOwn = ({ namespace, name }: Component): boolean =>
    [of.name, ...of.services].includes(name) && (!of.namespace || of.namespace === namespace);
  const findings = all.filter(({ object, affected }) => [object, ...affected].some(isOwn));
  // A finding names no environment, so it is about one of the others.
  if (findings.length === 0 || (of.environment && of.health === 'healthy')) return null;
  return (
    <Panel title="Incidents" flush>
      <IncidentList findings={findings} />
    </Panel>
  );
}

function Schedule({ cron, suspended, last_success }: NonNullable<WorkloadDetails['schedule']>) {
  return (
    <div className="stats">
      <Stat label="Schedule" value={<code>{cron}</code>} tone={suspended ? 'warning' : undefined}>
        {suspended && 'Suspended'}
      </Stat>
      <Stat label="Last success" value={last_success ? <Ago time={Date.parse(last_success)} /> : 'None'} />
    </div>
  );
}

function Metrics({ of }: Props) {
  const markers = useChangeMarkers(changeScope(of));
  return (
    <>
      <Incidents of={of} />
      {of.schedule && <Schedule {...of.schedule} />}
      {(!of.schedule || of.requests) && <GoldenSignals of={of} markers={markers} />}
      {of.requests?.by_callers && <Callers of={of} />}
      <Usage of={of} markers={markers} />
    </>
  );
}

function Choices({ of: { matches, name } }: Props) {
  return (
    <Notice>
      <span className="toolbar">
        This page sums {matches.length} workloads. Choose one:
        {matches.slice(0, CHOICES_MAX).map((match, index) => (
          <LinkButton key={index} quiet icon="workloads" to={subjectLink(match)}>
            {[whereOf(match), match.name].filter(Boolean).join(' / ')}
          </LinkButton>
        ))}
        {matches.length > CHOICES_MAX && (
          <LinkButton quiet to={links.workloads({ search: name })}>
            All, the unhealthiest first
          </LinkButton>
        )}
      </span>
    </Notice>
  );
}

function Content({ of }: Props) {
  return (
    <>
      <Summary of={of} />
      <Warnings warnings={of.warnings} />
      {of.truncated && (
        <Notice tone="warning">
          This service has too many pods to find them all. Open it in one cluster, or shorten the time range.
        </Notice>
      )}
      {of.matches.length > 1 && <Choices of={of} />}
      <FiringAlerts filter={(alert) => isAbout(of, alert)} />
      <SignalTabs of={of} caveat={<Coverage rates={of.coverage} />}>
        <Metrics of={of} />
      </SignalTabs>
    </>
  );
}

export function WorkloadPage({ subject }: { subject: Subject }) {
  const found = useFetch(subject, (context) => loadWorkload(context, subject));
  return (
    <Page title={found.data?.name ?? subject.name} crumbs={[{ title: 'Workloads', to: links.workloads() }]}>
      <Async of={found}>{(of) => <Content of={of} />}</Async>
    </Page>
  );
}
