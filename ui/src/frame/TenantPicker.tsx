import { useState } from 'react';
import { useSession } from '../api/session';
import { Button } from '../components/Button';
import { Field, Select } from '../components/Form';
import { Popover } from '../components/Popover';
import { setParams, useParam } from '../lib/router';

export const LAST_TENANT = 'sextant.tenant';

function choose(tenant: string): void {
  localStorage.setItem(LAST_TENANT, tenant);
  setParams({ tenant });
}

/** For a user who may name any tenant, even one that has no data yet. */
export function TenantForm() {
  const [name, setName] = useState('');
  return (
    <form
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        choose(name.trim());
      }}
    >
      <Field label="Tenant ID" hint="Separate several with | to query them together.">
        <input autoFocus required value={name} onChange={(event) => setName(event.target.value)} />
      </Field>
      <Button type="submit" primary>
        Open
      </Button>
    </form>
  );
}

export function TenantPicker() {
  const { multiTenancy, tenants, anyTenant } = useSession();
  const [tenant] = useParam('tenant');
  if (!multiTenancy) return null;
  return (
    <div className="joined">
      <span className="joined-title">Tenant</span>
      <Select label="Tenant" options={tenants} value={tenant} onChange={choose} />
      {anyTenant && (
        <Popover align="right" button={{ icon: 'edit', label: 'Enter an ID' }}>
          {() => <TenantForm />}
        </Popover>
      )}
    </div>
  );
}
