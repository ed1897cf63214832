// Establishes the session and the tenant, then shows the frame.

import { useEffect, useState } from 'react';
import { ApiError, rejections, requestData } from '../api/client';
import { authorization } from '../api/credentials';
import { SessionContext, type Session } from '../api/session';
import { ErrorNotice } from '../components/Async';
import { Button } from '../components/Button';
import { setParams, useParam } from '../lib/router';
import { useStore } from '../lib/store';
import { Frame } from './Frame';
import { Gate, SignIn } from './SignIn';
import { LAST_TENANT, TenantForm } from './TenantPicker';

function defaultTenant({ tenants, anyTenant }: Session): string | undefined {
  const last = localStorage.getItem(LAST_TENANT);
  return last && (anyTenant || tenants.includes(last)) ? last : tenants[0];
}

function SignedIn({ session }: { session: Session }) {
  const [tenant] = useParam('tenant');
  // The tenant is always in the URL, so that a shared link shows the same data.
  const wanted = session.multiTenancy ? tenant || (defaultTenant(session) ?? '') : '';
  useEffect(() => {
    if (wanted !== tenant) setParams({ tenant: wanted }, { replace: true });
  }, [wanted, tenant]);
  if (wanted !== tenant) return null;
  if (session.multiTenancy && !tenant) {
    return (
      <Gate title="Choose a tenant">
        <TenantForm />
      </Gate>
    );
  }
  // The key discards everything that was loaded for another tenant or user.
  return (
    <SessionContext value={session}>
      <Frame key={JSON.stringify([tenant, session.user])} />
    </SessionContext>
  );
}

export function App() {
  const credential = useStore(authorization);
  const rejected = useStore(rejections);
  const [session, setSession] = useState<Session | Error>();
  useEffect(() => {
    const controller = new AbortController();
    const settle = (result: Session | Error): void => void (controller.signal.aborted || setSession(result));
    requestData<Session>('api/v1/session', { signal: controller.signal }).then(settle, settle);
    return () => controller.abort();
  }, [credential, rejected]);

  if (!session) return null;
  if (!(session instanceof Error)) return <SignedIn session={session} />;
  if (session instanceof ApiError && session.status === 401) return <SignIn />;
  return (
    <Gate title="Sextant is unavailable">
      <ErrorNotice error={session} />
      <Button onClick={() => location.reload()}>Retry</Button>
    </Gate>
  );
}
