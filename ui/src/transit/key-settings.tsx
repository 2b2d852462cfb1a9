import type { JSX } from "preact";
import { encodePath, post, remove } from "../api";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { ConfirmButton } from "../components/confirm-button";
import { Field } from "../components/field";
import { SaveForm } from "../components/save-form";
import { Select } from "../components/select";
import { showToast } from "../components/toast";
import { requireUnchanged } from "../components/unchanged";
import { useDraft } from "../components/use-draft";
import { formatDuration } from "../format";
import { verbatim } from "../translation";
import { type KeyInfo, type KeyProps, readKey } from "./keys-api";

const ROTATION_PERIODS_SECONDS = [0, 30, 90, 365].map((days) => days * 86_400);

const toSettings = (info: KeyInfo) => ({
  auto_rotate_period: String(info.auto_rotate_period),
  min_decryption_version: String(info.min_decryption_version),
  deletion_allowed: info.deletion_allowed,
});

/** Edits the settings of a key, and offers to delete it. Renders nothing if the user may do neither. */
export function KeySettings(props: KeyProps & { onDeleted: () => void }): JSX.Element | null {
  const { path, info, can, onDeleted } = props;
  const draft = useDraft(toSettings(info), {
    read: async () => toSettings(await readKey(path)),
    write: (changes) => post(encodePath(`${path}/config`), changes),
  });
  const [mayConfigure, mayDelete] = [can(`${path}/config`, "update"), can(path, "delete")];
  if (!mayConfigure && !mayDelete) return null;
  const periods = new Set([
    ...ROTATION_PERIODS_SECONDS,
    info.auto_rotate_period,
    Number(draft.values.auto_rotate_period),
  ]);
  const deleteKey = async (): Promise<void> => {
    await requireUnchanged(info, readKey(path));
    await remove(encodePath(path));
    showToast(`${verbatim(info.name)} deleted.`);
    onDeleted();
  };
  return (
    <Card title="Settings">
      {mayConfigure ? (
        <SaveForm action={draft.save}>
          <Select
            label="Rotate automatically"
            options={[...periods].map((seconds) => [
              String(seconds),
              seconds ? `every ${formatDuration(seconds)}` : "never",
            ])}
            {...draft.bind("auto_rotate_period")}
          />
          <Field
            label="Oldest usable version"
            type="number"
            required
            min={Math.max(1, info.min_available_version)}
            max={info.latest_version}
            hint="Earlier versions cannot decrypt or verify until you lower this number again."
            {...draft.bind("min_decryption_version")}
          />
          <Checkbox
            label="Allow this key to be deleted"
            checked={draft.values.deletion_allowed}
            onChange={(checked) => draft.set("deletion_allowed", checked)}
          />
        </SaveForm>
      ) : null}
      {!mayDelete ? null : info.deletion_allowed ? (
        <div class="buttons">
          <ConfirmButton
            label="Delete key"
            question={`Delete ${verbatim(info.name)} with all its versions? Data that it has encrypted can never be decrypted again.`}
            action={deleteKey}
          />
        </div>
      ) : (
        <p class="quiet">This key can be deleted only after its settings allow that.</p>
      )}
    </Card>
  );
}
