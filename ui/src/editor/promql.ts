// PromQL, with completion of functions, metrics, labels and values.

import { PromQLExtension } from '@prometheus-io/codemirror-promql';
import { request } from '../api/client';
import { rfc3339 } from '../lib/time';
import type { LanguageSupport } from './languages';

const support: LanguageSupport = (range) => {
  // The library builds the requests. They get the credential, the tenant and the picker's range here.
  const fetchFn = (input: RequestInfo, init?: RequestInit): Promise<Response> => {
    const [path = '', search] = (input as string).split('?');
    const params = new URLSearchParams(search);
    if (params.has('start')) {
      params.set('start', rfc3339(range().from));
      params.set('end', rfc3339(range().to));
    }
    return request(`${path}?${params.toString()}`, { signal: init?.signal ?? undefined });
  };
  const remote = { url: '/', apiPrefix: 'api/v1', httpMethod: 'GET', lookbackInterval: 1, fetchFn } as const;
  // The server's parser has the last word, so the library's linter is off.
  return new PromQLExtension().activateLinter(false).setComplete({ remote }).asExtension();
};

export default support;
