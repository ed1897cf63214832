// The alerts that fire now.

import { useFetch, type Fetched } from '../../api/useFetch';
import { loadActive, type Alert } from '../alerts/active';

async function loadFiring(signal: AbortSignal): Promise<Alert[]> {
  const { alerts, rulerError, managerError } = await loadActive(signal);
  if (rulerError && managerError) throw rulerError;
  return alerts.filter(({ state }) => state !== 'pending');
}

/** The most urgent first, and those that are silenced or inhibited last. */
export function useFiring(): Fetched<Alert[]> {
  return useFetch('firing', ({ signal }) => loadFiring(signal), { timeless: true });
}
