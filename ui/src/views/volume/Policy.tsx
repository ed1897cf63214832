// Everything that a tenant would drop, mask and keep with a previewed rule.

export interface ResultingPolicy {
  rules: { key: string; rule: string; origin: keyof typeof ORIGINS }[];
  periods: Record<string, string>;
  /** The text for the limits file. */
  config: string;
}

const ORIGINS = { new: 'New', tenant: 'Tenant', defaults: 'Default' };

const UNITS: Record<string, string> = {
  y: 'year',
  w: 'week',
  d: 'day',
  h: 'hour',
  m: 'minute',
  s: 'second',
  ms: 'millisecond',
};

/** Spells the units out, because `6m` is easily read as months. */
export function periodInWords(period: string): string {
  const parts = [...period.matchAll(/(\d+)([a-z]+)/g)].filter(([, count]) => Number(count) > 0);
  const words = parts.map(
    ([, count = '', unit = '']) => `${count} ${UNITS[unit] ?? unit}${count === '1' ? '' : 's'}`,
  );
  return words.join(' ') || 'forever';
}

export function Policy({ rules, periods }: ResultingPolicy) {
  return (
    <dl className="volume-policy">
      {[...new Set(rules.map(({ key }) => key))].map((list) => (
        <div key={list}>
          <dt className="mono">{list}</dt>
          {rules
            .filter(({ key }) => key === list)
            .map(({ rule, origin }, index) => (
              <dd key={index}>
                {origin === 'new' ? (
                  <strong>{ORIGINS.new}</strong>
                ) : (
                  <span className="muted">{ORIGINS[origin]}</span>
                )}
                <span className="mono">{rule}</span>
              </dd>
            ))}
        </div>
      ))}
      <div>
        <dt>Rows that match no retention rule</dt>
        {Object.entries(periods).map(([key, period]) => (
          <dd key={key}>
            <span className="mono">{key}</span>
            <span>{periodInWords(period)}</span>
          </dd>
        ))}
      </div>
    </dl>
  );
}
