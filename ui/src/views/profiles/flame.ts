// A flame graph as a tree, and the totals of its functions.

import type { RawFlame } from '../../api/profiles';
import { hash } from '../../lib/hash';

/** In a diff, `total` and `self` belong to the compared profile. Otherwise the baseline's are 0. */
export interface Values {
  name: string;
  total: number;
  self: number;
  baseTotal: number;
  baseSelf: number;
}

export interface Frame extends Values {
  /** A hash of the stack, so it survives a refresh. */
  id: number;
  depth: number;
  /** As shares of the root. In a diff, both sides have equal weight. */
  x: number;
  width: number;
  parent?: Frame;
  children: Frame[];
}

export interface Flame {
  root: Frame;
  /** The frames at each depth, from left to right. */
  levels: Frame[][];
  isDiff: boolean;
  /** A unit of `formatValue`. */
  unit: string;
}

const UNITS = new Map([
  ['nanoseconds', 'ns'],
  ['microseconds', 'µs'],
  ['milliseconds', 'ms'],
  ['seconds', 's'],
  ['bytes', 'bytes'],
]);

export function unitOf(type: string): string {
  return UNITS.get(type.split(':')[2] ?? '') ?? 'short';
}

/** Returns `null` if the graph has no samples. */
export function toFlame(
  { names = [], levels: raw = [] }: RawFlame,
  isDiff: boolean,
  unit: string,
): Flame | null {
  const [stride, right] = isDiff ? [7, 3] : [4, 0];
  const top = raw[0]?.values ?? [];
  const [baseSum, sum] = [isDiff ? Number(top[1] ?? 0) : 0, Number(top[right + 1] ?? 0)];
  const sides = Number(baseSum > 0) + Number(sum > 0);
  if (sides === 0) return null;
  const share = (base: number, value: number): number => (base / (baseSum || 1) + value / (sum || 1)) / sides;
  const hashes = names.map((name) => hash(name));
  const levels: Frame[][] = [];
  for (const [depth, { values = [] }] of raw.entries()) {
    const above = levels.at(-1) ?? [];
    const level: Frame[] = [];
    let [baseEnd, end, parentIndex] = [0, 0, 0];
    for (let i = 0; i + stride <= values.length; i += stride) {
      const at = (offset: number): number => Number(values[i + offset]);
      const [baseGap, baseTotal, baseSelf] = isDiff ? [at(0), at(1), at(2)] : [0, 0, 0];
      const [total, self, nameIndex] = [at(right + 1), at(right + 2), at(stride - 1)];
      const [x, width] = [share(baseEnd + baseGap, end + at(right)), share(baseTotal, total)];
      baseEnd += baseGap + baseTotal;
      end += at(right) + total;
      // A frame's middle is inside its parent, whatever the rounding at its edges.
      while ((above[parentIndex + 1]?.x ?? Infinity) <= x + width / 2) parentIndex++;
      const parent = above[parentIndex];
      const id = (Math.imul(parent?.id ?? 0, 0x01000193) + (hashes[nameIndex] ?? 0)) >>> 0;
      const name = names[nameIndex] ?? '';
      const frame = { name, total, self, baseTotal, baseSelf, id, depth, x, width, parent, children: [] };
      parent?.children.push(frame);
      level.push(frame);
    }
    if (level.length > 0) levels.push(level);
  }
  const root = levels[0]?.[0];
  return root ? { root, levels, isDiff, unit } : null;
}

/** Calls `enter` for each frame below the root, callers first, and `leave` after its callees. Stacks may be too deep for recursion. */
function walk(root: Frame, enter: (frame: Frame) => boolean, leave?: (frame: Frame) => void): void {
  const path = [{ frame: root, next: 0 }];
  for (let top = path.at(-1); top; top = path.at(-1)) {
    const child = top.frame.children[top.next++];
    if (child && enter(child)) path.push({ frame: child, next: 0 });
    if (child) continue;
    path.pop();
    if (top.frame !== root) leave?.(top.frame);
  }
}

/** The values of each function, by its larger share of the two sides. A recursive one counts once in its total. */
export function functionsOf({ root }: Flame): Values[] {
  const byName = new Map<string, Values & { open: number }>();
  const enter = ({ name, total, self, baseTotal, baseSelf }: Frame): boolean => {
    let sums = byName.get(name);
    if (!sums) byName.set(name, (sums = { name, total: 0, self: 0, baseTotal: 0, baseSelf: 0, open: 0 }));
    sums.self += self;
    sums.baseSelf += baseSelf;
    if (sums.open++ > 0) return true;
    sums.total += total;
    sums.baseTotal += baseTotal;
    return true;
  };
  walk(root, enter, ({ name }) => {
    const sums = byName.get(name);
    if (sums) sums.open--;
  });
  const weight = ({ total, baseTotal }: Values): number =>
    Math.max(total / (root.total || 1), baseTotal / (root.baseTotal || 1));
  return [...byName.values()].sort((a, b) => weight(b) - weight(a));
}

/** Whether a name contains the text, in any case. */
export function nameFilter(text: string): (name: string) => boolean {
  const lower = text.toLowerCase();
  return (name) => name.toLowerCase().includes(lower);
}

/** The share of the profile that has a matching function on its stack. */
export function matchedShare({ root }: Flame, matches: (name: string) => boolean): number {
  let sum = 0;
  walk(root, ({ name, total }) => {
    if (matches(name)) sum += total;
    return !matches(name);
  });
  return sum / (root.total || 1);
}

/** The baseline's and the compared profile's share of a total, or with `self` of a self value. */
export function shares({ root }: Flame, values: Values, self = false): [number, number] {
  const [base, value] = self ? [values.baseSelf, values.self] : [values.baseTotal, values.total];
  return [base / (root.baseTotal || 1), value / (root.total || 1)];
}
