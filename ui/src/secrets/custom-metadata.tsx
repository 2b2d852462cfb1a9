import { CalendarClock } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get, post } from "../api";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useUnsavedChangesWarning } from "../router";
import type { KvMount } from "./kv";
import type { StoredSecret } from "./secrets-api";

/** The custom metadata key that holds a secret's expiry date. */
export const EXPIRES_KEY = "expires";

interface Props {
  kv: KvMount;
  name: string;
  notes: StoredSecret["notes"];
  onSaved: () => void;
}

/** Renders a button that edits a secret's custom metadata ("notes") and expiry date. */
export function EditMetadataButton(props: Props): JSX.Element {
  return (
    <DialogButton label="Notes and expiry" icon={CalendarClock}>
      {(close) => <MetadataForm {...props} onClose={close} />}
    </DialogButton>
  );
}

type Row = [name: string, value: string];

/** Edits a secret's custom metadata, preserving keys that others added in the meantime. */
function MetadataForm({ kv, name, notes, onSaved, onClose }: Props & { onClose: () => void }): JSX.Element {
  const { [EXPIRES_KEY]: savedExpiry = "", ...others } = notes;
  const [expires, setExpires] = useState(savedExpiry.slice(0, 10));
  const [initialRows] = useState((): Row[] => [...Object.entries(others), ["", ""]]);
  const [rows, setRows] = useState(initialRows);
  useUnsavedChangesWarning(rows !== initialRows || expires !== savedExpiry.slice(0, 10));
  const updateRow = (index: number, row: Row): void => {
    const updated = rows.map((existing, position) => (position === index ? row : existing));
    setRows(updated.at(-1)?.some(Boolean) ? [...updated, ["", ""]] : updated);
  };
  const save = async (): Promise<void> => {
    const path = kv.encodedApiPath("metadata", name);
    const current = (await get<{ custom_metadata: StoredSecret["notes"] | null }>(path)).custom_metadata ?? {};
    // Added since the secret was loaded.
    const addedByOthers = Object.entries(current).filter(([key]) => !Object.hasOwn(notes, key));
    const date = expires === savedExpiry.slice(0, 10) ? savedExpiry : expires;
    const custom_metadata = Object.fromEntries(
      [...addedByOthers, ...rows, [EXPIRES_KEY, date]].filter(([, value]) => value),
    );
    await post(path, { custom_metadata });
    onClose();
    onSaved();
  };
  return (
    <Form action={save} submitLabel="Save" onCancel={onClose}>
      <Field
        label="Expires"
        type="date"
        value={expires}
        onValueChange={setExpires}
        hint="The date on which this password or key expires in the system that issued it. The dashboard reminds you beforehand."
      />
      {rows.map(([key, value], index) => (
        <div class="entry note" key={index}>
          <Field
            label="Note"
            aria-label={`Note ${index + 1}`}
            value={key}
            onValueChange={(text) => updateRow(index, [text, value])}
          />
          <Field
            label="Text"
            aria-label={`Text of note ${index + 1}`}
            value={value}
            required={Boolean(key)}
            onValueChange={(text) => updateRow(index, [key, text])}
          />
        </div>
      ))}
      <p class="quiet">
        Notes are stored as custom metadata and are not secret. They appear in search results and are visible to anyone
        who can view the secret.
      </p>
    </Form>
  );
}
