// What a chart shows. Times are Unix milliseconds.

import type { Labels } from '../lib/quote';
import type { Target } from '../lib/router';

export interface Series {
  name: string;
  labels?: Labels;
  /** Ascending. Series that share this array are drawn without being aligned first. */
  times: number[];
  /** `null` is a gap. */
  values: (number | null)[];
  /** A token such as `var(--danger)`, or any CSS color. */
  color?: string;
  /** For a limit or a request: dashed, and never stacked or filled. */
  dashed?: boolean;
}

/** A vertical line, such as a change. */
export interface Marker {
  time: number;
  label: string;
  to?: Target;
}

/** A point that leads somewhere, such as to a trace. */
export interface Exemplar extends Marker {
  value: number;
  color?: string;
}
