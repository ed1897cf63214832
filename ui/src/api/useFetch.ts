// Loads data for a component, and again when its key, the time range or the refresh count changes.

import { useEffect, useEffectEvent, useRef, useState } from 'react';
import { clock, useRange } from '../lib/range';
import { createStore, useStore } from '../lib/store';
import type { TimeRange } from '../lib/time';

/** What a load gets. The query helpers accept it as it is. */
export interface FetchContext {
  signal: AbortSignal;
  range: TimeRange;
}

export interface Fetched<T> {
  /** Stays while the same key is loaded for another range. Never belongs to another key. */
  data: T | undefined;
  error: Error | undefined;
  loading: boolean;
  cancelled: boolean;
  cancel: () => void;
  reload: () => void;
}

/** The number of loads in progress. */
export const pending = createStore(0);

interface Outcome<T> {
  key: string;
  run: string;
  data?: T;
  error?: Error;
  cancelled?: boolean;
}

/**
 * `key` is any JSON that holds every input of `load` other than the range; `null` loads nothing.
 * With `timeless`, a new range does not cause a load.
 */
export function useFetch<T>(
  key: unknown,
  load: (context: FetchContext) => Promise<T>,
  { timeless = false } = {},
): Fetched<T> {
  const range = useRange();
  const { refreshes } = useStore(clock);
  const [reloads, setReloads] = useState(0);
  const [outcome, setOutcome] = useState<Outcome<T>>();
  const running = useRef<AbortController>(null);
  const id = key === null ? null : JSON.stringify([key]);
  const run = JSON.stringify([timeless || range, refreshes, reloads]);

  const start = useEffectEvent(async (signal: AbortSignal) => load({ signal, range }));
  useEffect(() => {
    if (id === null) return;
    const controller = (running.current = new AbortController());
    const finish = (result: Partial<Outcome<T>>): void => {
      if (!controller.signal.aborted) setOutcome({ key: id, run, ...result });
    };
    pending.set(pending.get() + 1);
    void start(controller.signal)
      .then(
        (data) => finish({ data }),
        (error: unknown) => finish({ error: error instanceof Error ? error : new Error(String(error)) }),
      )
      .finally(() => pending.set(pending.get() - 1));
    return () => controller.abort();
  }, [id, run]);

  const known = outcome?.key === id ? outcome : undefined;
  const done = known?.run === run ? known : undefined;
  return {
    data: known?.data,
    error: done?.error,
    loading: id !== null && !done,
    cancelled: done?.cancelled ?? false,
    cancel() {
      running.current?.abort();
      if (id !== null) setOutcome({ key: id, run, cancelled: true });
    },
    reload: () => setReloads((count) => count + 1),
  };
}

/** Runs a write or a download, and tracks its progress and error. */
export function useAction<A extends unknown[]>(
  action: (...args: A) => Promise<unknown>,
): { run: (...args: A) => void; busy: boolean; error: Error | undefined } {
  const [state, setState] = useState<{ busy: boolean; error?: Error }>({ busy: false });
  const run = (...args: A): void => {
    setState({ busy: true });
    action(...args).then(
      () => setState({ busy: false }),
      (error: unknown) =>
        setState({ busy: false, error: error instanceof Error ? error : new Error(String(error)) }),
    );
  };
  return { run, busy: state.busy, error: state.error };
}
