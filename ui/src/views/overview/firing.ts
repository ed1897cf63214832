// The alerts that fire now.

import { useFetch, type Fetched } from '../../api/useFetch';
import { inTurns } from '../../lib/turns';
import { isAbsent, loadActive, urgency, type Alert } from '../alerts/active';

async function loadFiring(signal: AbortSignal) {
  const { alerts, rulerError, managerError } = await loadActive(signal);
  if (rulerError && managerError) throw rulerError;
  const firing = alerts.filter(({ state }) => state !== 'pending');
  return {
    alerts: inTurns(firing, ({ labels }) => labels, urgency),
    error: [rulerError, managerError].find((error) => error && !isAbsent(error)),
  };
}

/** The most urgent first, and those that are silenced or inhibited last. With both data and an error, some may be missing. */
export function useFiring(): Fetched<Alert[]> {
  const { data, error, ...rest } = useFetch('firing', ({ signal }) => loadFiring(signal), { timeless: true });
  return { ...rest, data: data?.alerts, error: error ?? data?.error };
}
