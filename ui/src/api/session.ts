// Who the user is, and what they may do.

import { createContext, use } from 'react';

export interface Session {
  user: string | null;
  authentication: boolean;
  multiTenancy: boolean;
  tenants: string[];
  anyTenant: boolean;
  permissions: ('read' | 'write' | 'admin')[];
  simulated: boolean;
}

export const SessionContext = createContext<Session | null>(null);

export function useSession(): Session {
  const session = use(SessionContext);
  if (!session) throw new Error('useSession needs a signed-in frame');
  return session;
}
