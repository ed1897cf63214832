// Who the user is, and what they may do.

import { createContext, use } from 'react';
import { useParam } from '../lib/router';

export type Permission = 'read' | 'write' | 'admin';

/** Names in which `*` stands for any text. An absent one means any. */
export interface ScopeEntry {
  cluster?: string;
  namespace?: string;
  /** If present, the entry only gives these series to read. */
  series?: Record<string, string[]>;
}

export interface Session {
  user: string | null;
  authentication: boolean;
  multiTenancy: boolean;
  tenants: string[];
  anyTenant: boolean;
  permissions: Permission[];
  simulated: boolean;
  /** By single sign-on. */
  signedIn?: boolean;
  /** Whether single sign-on is offered. */
  sso?: boolean;
  /** In Unix seconds. */
  expires?: number | null;
  /** The scopes of the permissions, by tenant or `*`. */
  access?: Record<string, Partial<Record<Permission, ScopeEntry[] | null>>>;
  /** The teams that the user can name as an owner, by tenant. */
  teams?: Record<string, Partial<Record<Permission, string[]>>>;
}

export const SessionContext = createContext<Session | null>(null);

export function useSession(): Session {
  const session = use(SessionContext);
  if (!session) throw new Error('useSession needs a signed-in frame');
  return session;
}

/** The scope of a permission in the chosen tenants: `null` for all of them, and `undefined` if it is not held. */
export function useAccess(permission: Permission): ScopeEntry[] | null | undefined {
  const { access, permissions } = useSession();
  const [tenants] = useParam('tenant', 'anonymous');
  if (!access) return permissions.includes(permission) ? null : undefined;
  const scopes = tenants.split('|').map((tenant) => (access[tenant] ?? access['*'])?.[permission]);
  if (scopes.includes(undefined)) return undefined;
  return scopes.some(Boolean) ? scopes.flatMap((scope) => scope ?? []).filter(({ series }) => !series) : null;
}

/** Whether all nodes of some cluster are visible. A team sees only those under its pods. */
export function useSeesNodes(): boolean {
  return useAccess('read')?.some(({ namespace }) => namespace === undefined) ?? true;
}

export function scopeTitle(scope: ScopeEntry[], entriesMax = 5): string {
  const titles = scope.map(({ cluster, namespace }) =>
    namespace === undefined ? `all of ${cluster}` : `${namespace} in ${cluster ?? 'any cluster'}`,
  );
  const distinct = [...new Set(titles)];
  const more = distinct.splice(entriesMax).length;
  return distinct.join(', ') + (more > 0 ? ` and ${more} more` : '');
}

/** As the parameter `scope` takes it. */
export const scopeText = ({ cluster = '', namespace = '' }: ScopeEntry): string =>
  [cluster, namespace].map(encodeURIComponent).join('/');
