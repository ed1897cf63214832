interface Props {
  values: readonly (number | null)[];
  color?: string;
  width?: number;
  height?: number;
}

/** A trend without axes, for a table cell or a stat. The scale starts at 0. */
export function Sparkline({ values, color = 'var(--accent)', width = 80, height = 20 }: Props) {
  const finite = values.map((value) => (value !== null && Number.isFinite(value) ? value : null));
  const most = finite.reduce<number>((most, value) => Math.max(most, value ?? 0), 0) || 1;
  const path = finite.map((value, i) => {
    if (value === null) return '';
    const [x, y] = [(i / Math.max(1, values.length - 1)) * width, 1 + (1 - value / most) * (height - 2)];
    return `${typeof finite[i - 1] === 'number' ? 'L' : 'M'}${x.toFixed(1)} ${y.toFixed(1)}`;
  });
  return (
    <svg className="sparkline" width={width} height={height} aria-hidden>
      <path d={path.join('')} fill="none" stroke={color} strokeWidth={1.25} strokeLinejoin="round" />
    </svg>
  );
}
