// The versions of a workload or a node, and of the objects that it refers to.

import { useFetch } from '../../api/useFetch';
import { Select } from '../../components/Form';
import { setParams, useParam } from '../../lib/router';
import { rfc3339 } from '../../lib/time';
import { History, objectAt } from '../changes/History';
import type { Resolved } from './subject';

/** The fields of a pod template that name another object, and its kind. */
const REFERENCES = new Map([
  ['configMap', 'ConfigMap'],
  ['configMapRef', 'ConfigMap'],
  ['configMapKeyRef', 'ConfigMap'],
  ['secret', 'Secret'],
  ['secretRef', 'Secret'],
  ['secretKeyRef', 'Secret'],
  ['persistentVolumeClaim', 'PersistentVolumeClaim'],
]);

/** Each is `Kind/name`. */
function references(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, inner]: [string, unknown]) => {
    const { name, secretName, claimName } = (inner ?? {}) as Record<string, unknown>;
    const named = name ?? secretName ?? claimName;
    return REFERENCES.has(key) && typeof named === 'string'
      ? `${REFERENCES.get(key)}/${named}`
      : references(inner);
  });
}

export default function Objects({ of }: { of: Resolved }) {
  const { cluster, namespace, kind = 'Deployment', name, pod } = of;
  const own = { cluster, namespace, ...(pod ? { kind: 'Pod', name: pod } : { kind, name }) };
  const [chosen] = useParam('object', `${own.kind}/${own.name}`);
  const used = useFetch(own, async ({ signal, range }) =>
    references(await objectAt(signal, own, rfc3339(range.to))),
  );
  const [chosenKind = '', ...chosenName] = chosen.split('/');
  return (
    <>
      <div className="toolbar">
        <Select
          label="Object"
          options={[`${own.kind}/${own.name}`, ...(used.data ?? [])]}
          value={chosen}
          onChange={(object) => setParams({ object, at: null, base: null })}
        />
      </div>
      <History object={{ cluster, namespace, kind: chosenKind, name: chosenName.join('/') }} />
    </>
  );
}
