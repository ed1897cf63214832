// A server with several tenants, and a user who may only read one.

import { createHash } from 'node:crypto';
import type { Page } from '@playwright/test';
import type { Server, StartOptions } from './server';

const [READER, ADMIN] = ['token-of-the-reader-00001', 'token-of-the-admin-000001'];
const sha = (token: string): string => createHash('sha256').update(token).digest('hex');

/** The page reads the tenant `a`, as through a proxy that adds the credential. `admin` gives the headers for any tenant. */
export async function signedIn(page: Page, start: (options: StartOptions) => Promise<Server>) {
  const server = await start({
    flags: ['--multi-tenancy', '--auth.file={dir}/auth.yaml'],
    files: {
      'auth.yaml': `credentials:
  - {name: reader, token_sha256: "${sha(READER)}", tenants: [a], rights: [read]}
  - {name: admin, token_sha256: "${sha(ADMIN)}", tenants: "*", rights: [read, write, admin]}`,
    },
  });
  await page.setExtraHTTPHeaders({ Authorization: `Bearer ${READER}` });
  return {
    server,
    admin: (tenant: string) => ({ Authorization: `Bearer ${ADMIN}`, 'X-Scope-OrgID': tenant }),
  };
}
