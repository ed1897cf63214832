import type { ReactNode } from 'react';
import { ExternalLink, Link } from '../../components/Link';
import { links } from '../../lib/links';
import type { Target } from '../../lib/router';
import { fillUrl, type Scope } from './model/template';

/** The time range always carries over, so `$__url_time_range` needs no value. */
function expand(template: string, scope: Scope): string {
  const all = [...scope.keys()].flatMap((name) => (name.startsWith('__') ? [] : `\${${name}:queryparam}`));
  const shorthands = template
    .replace(/\$\{?__url_time_range\}?/g, '')
    .replace(/\$\{?__all_variables\}?/g, () => all.join('&'));
  return fillUrl(shorthands.trim(), scope);
}

/** Grafana's own URL of a dashboard, such as `/d/uid/title?var-a=1`, leads to that dashboard here. */
function dashboardOf(url: string): Target | undefined {
  const [, uid, search = ''] = /^\.?\/?d\/([^/?#]+)[^?#]*(?:\?([^#]*))?/.exec(url) ?? [];
  if (!uid) return undefined;
  const given = new URLSearchParams(search);
  const names = [...given.keys()].filter((name) => /^(var-.+|from|to|viewPanel)$/.test(name));
  const decoded = new URLSearchParams(`uid=${uid.replaceAll('+', '%2B')}`).get('uid') ?? uid;
  return links.dashboards(decoded, Object.fromEntries(names.map((name) => [name, given.getAll(name)])));
}

/** A link of a dashboard, a panel or a value. With an unsafe scheme, it is only text. */
export function DataLink({ url, scope, children }: { url: string; scope: Scope; children: ReactNode }) {
  const filled = expand(url, scope);
  const to = dashboardOf(filled);
  return to ? <Link to={to}>{children}</Link> : <ExternalLink url={filled}>{children}</ExternalLink>;
}
