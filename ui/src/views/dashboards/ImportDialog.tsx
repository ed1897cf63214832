import { useState } from 'react';
import { Dialog } from '../../components/Dialog';
import { Checkbox, Field } from '../../components/Form';
import { OwnerField } from '../../components/Owner';
import { links } from '../../lib/links';
import { refresh } from '../../lib/range';
import { navigate } from '../../lib/router';
import { FILE_BYTES_MAX, parseDashboard } from './model/file';
import { hasStatus, OWNER_HINT, saveDashboard } from './store';

const REPLACE = 'Replace dashboards that have the same uid';

async function importFile(file: File, overwrite: boolean, scope: string): Promise<string> {
  if (file.size > FILE_BYTES_MAX) throw new Error(`It is larger than ${FILE_BYTES_MAX >> 20} MiB.`);
  const dashboard = parseDashboard(await file.text());
  return saveDashboard(dashboard, { overwrite, scope }).catch((error: unknown) => {
    if (!hasStatus(error, 403)) throw error;
    // The uid belongs to someone else. The server derives one for this owner.
    return saveDashboard({ ...dashboard, uid: null }, { overwrite, scope });
  });
}

export function ImportDialog({ onClose }: { onClose: () => void }) {
  const [files, setFiles] = useState<File[]>([]);
  const [owner, setOwner] = useState('');
  const [pasted, setPasted] = useState('');
  const [overwrite, setOverwrite] = useState(false);

  // A bad file does not stop the others, and only the bad ones are tried again.
  const run = async (): Promise<void> => {
    const all = pasted.trim() ? [...files, new File([pasted], 'The pasted text')] : files;
    const [uids, failures] = [[] as string[], new Map<File, string>()];
    for (const file of all) {
      try {
        uids.push(await importFile(file, overwrite, owner));
        if (!files.includes(file)) setPasted('');
      } catch (error) {
        const reason = hasStatus(error, 409)
          ? `This dashboard exists. Choose "${REPLACE}".`
          : (error as Error).message;
        failures.set(file, `${file.name}: ${reason}`);
      }
    }
    if (all.length === 1 && uids[0]) return navigate(links.dashboards(uids[0]), { replace: true });
    if (uids.length > 0) refresh();
    if (failures.size === 0) return onClose();
    setFiles(files.filter((file) => failures.has(file)));
    const done = uids.length > 0 ? [`Imported ${uids.length} of ${all.length}.`] : [];
    throw new Error([...done, ...failures.values()].join('\n'));
  };
  return (
    <Dialog
      title="Import dashboards"
      onClose={onClose}
      submit={{ label: 'Import', run, disabled: files.length === 0 && !pasted.trim() }}
    >
      <Field
        label="JSON files"
        hint="As Grafana exports them. Prometheus, Loki and Tempo queries run against Sextant."
      >
        <input
          type="file"
          multiple
          accept=".json,application/json"
          onChange={(event) => setFiles([...(event.target.files ?? [])])}
        />
      </Field>
      <Field label="Or paste JSON">
        <textarea
          className="mono"
          rows={9}
          spellCheck={false}
          value={pasted}
          onChange={(event) => setPasted(event.target.value)}
        />
      </Field>
      <OwnerField permission="write" hint={OWNER_HINT} value={owner} onChange={setOwner} />
      <Checkbox label={REPLACE} value={overwrite} onChange={setOverwrite} />
    </Dialog>
  );
}
