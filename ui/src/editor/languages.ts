// Each language is a module of its own, which is loaded with the first editor that uses it.

import type { Extension } from '@codemirror/state';
import type { TimeRange } from '../lib/time';

/** The default export of a language's module. `range` returns the current time range, for completion. */
export type LanguageSupport = (range: () => TimeRange) => Extension;

export const LANGUAGES = {
  promql: () => import('./promql'),
  logql: () => import('./logql'),
  traceql: () => import('./traceql'),
  profile: () => import('./profile'),
  sql: () => import('./sql'),
  yaml: () => import('./yaml'),
} satisfies Record<string, () => Promise<{ default: LanguageSupport }>>;

export type Language = keyof typeof LANGUAGES;
