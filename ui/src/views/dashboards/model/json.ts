// Reads JSON of any shape. A value of the wrong type counts as absent.

export type Json = Record<string, unknown>;

export function isObject(value: unknown): value is Json {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

export function object(value: unknown): Json {
  return isObject(value) ? value : {};
}

export function objects(value: unknown): Json[] {
  return Array.isArray(value) ? value.filter(isObject) : [];
}

export function text(value: unknown): string {
  return ['string', 'number', 'boolean'].includes(typeof value) ? String(value) : '';
}

/** A list of strings, or one string as a list. */
export function texts(value: unknown): string[] {
  return value === undefined || value === null ? [] : [value].flat().map(text);
}

/** Older dashboards have numbers in strings. */
export function number(value: unknown): number | undefined {
  const parsed = typeof value === 'string' && value.trim() ? Number(value) : value;
  return typeof parsed === 'number' && Number.isFinite(parsed) ? parsed : undefined;
}

export function flag(value: unknown): boolean {
  return value === true || value === 'true';
}

/** A table's entry. A name such as `constructor` finds nothing. */
export function own<T>(table: Record<string, T>, name: string): T | undefined {
  return Object.hasOwn(table, name) ? table[name] : undefined;
}

export function clamp(value: number, least: number, most: number): number {
  return Math.min(most, Math.max(least, value));
}

/** `/pattern/flags`, or a pattern that must match the whole text. Throws if it is invalid. */
export function regexOf(source: string): RegExp {
  const [, pattern, flags] = /^\/(.*)\/([gimsuy]*)$/s.exec(source) ?? [];
  return new RegExp((pattern ?? `^(?:${source})$`).replaceAll('(?P<', '(?<'), flags?.replace(/[gy]/g, ''));
}

/** Like `regexOf`, but an invalid pattern gives none. */
export function validRegex(source: string): RegExp | undefined {
  try {
    return regexOf(source);
  } catch {
    return undefined;
  }
}
