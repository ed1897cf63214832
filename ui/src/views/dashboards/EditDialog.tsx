import { useState } from 'react';
import { Dialog } from '../../components/Dialog';
import { Field } from '../../components/Form';
import { OwnerField } from '../../components/Owner';
import { links } from '../../lib/links';
import { refresh } from '../../lib/range';
import { navigate } from '../../lib/router';
import { withoutPanel } from './model/edit';
import { text, type Json } from './model/json';
import type { Copy } from './model/layout';
import { fillText } from './model/template';
import { PanelDialog } from './PanelDialog';
import { createDashboard, deleteDashboard, hasStatus, OWNER_HINT, saveDashboard, type Stored } from './store';

export interface PanelEdit {
  kind: 'change' | 'remove';
  copy: Copy;
}

/** `of` is the version that the user saw when they began. */
export type Edit = { of: Stored } & ({ kind: 'rename' | 'copy' | 'delete' } | PanelEdit);

export function EditDialog({ uid, edit, onClose }: { uid: string; edit: Edit; onClose: () => void }) {
  const { dashboard, version } = edit.of;
  const [title, setTitle] = useState(text(dashboard.title));
  const [owner, setOwner] = useState('');
  const save = async (changed: Json): Promise<void> => {
    try {
      await saveDashboard(changed, { version });
    } catch (error) {
      if (!hasStatus(error, 409)) throw error;
      throw new Error(
        'Someone else has changed or deleted this dashboard, so nothing was saved. Close this to see it, and try again.',
        { cause: error },
      );
    } finally {
      refresh();
    }
    onClose();
  };
  if (edit.kind === 'change')
    return <PanelDialog dashboard={dashboard} panel={edit.copy.panel} onSave={save} onClose={onClose} />;
  if (edit.kind === 'remove') {
    const { panel, scope } = edit.copy;
    const run = () => save(withoutPanel(dashboard, panel.source));
    return (
      <Dialog title="Remove panel" onClose={onClose} submit={{ label: 'Remove', danger: true, run }}>
        <p>
          Remove <strong>{fillText(panel.title, scope) || 'this panel'}</strong>
          {text(panel.json.repeat) && ' and its other copies'} from the dashboard, for everyone?
        </p>
      </Dialog>
    );
  }
  const titleField = (
    <Field label="Title">
      <input value={title} onChange={(event) => setTitle(event.target.value)} />
    </Field>
  );
  if (edit.kind === 'copy') {
    const run = async (): Promise<void> => {
      const copy = await createDashboard({ ...dashboard, title: title.trim() }, owner);
      onClose();
      navigate(links.dashboards(copy));
    };
    return (
      <Dialog title="Save a copy" onClose={onClose} submit={{ label: 'Save', run, disabled: !title.trim() }}>
        {titleField}
        <OwnerField permission="write" hint={OWNER_HINT} value={owner} onChange={setOwner} />
      </Dialog>
    );
  }
  if (edit.kind === 'rename') {
    const run = () => save({ ...dashboard, title: title.trim() });
    return (
      <Dialog
        title="Rename dashboard"
        onClose={onClose}
        submit={{ label: 'Rename', run, disabled: !title.trim() }}
      >
        {titleField}
      </Dialog>
    );
  }
  const run = () => deleteDashboard(uid).then(() => navigate(links.dashboards(), { replace: true }));
  return (
    <Dialog title="Delete dashboard" onClose={onClose} submit={{ label: 'Delete', danger: true, run }}>
      <p>
        Delete <strong>{title}</strong> for everyone? Export it first to keep a copy.
      </p>
    </Dialog>
  );
}
