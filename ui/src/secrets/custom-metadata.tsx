import { CalendarClock } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get, post } from "../api";
import { DialogButton } from "../components/dialog-button";
import { applyEdits, EditConflictError } from "../components/draft";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useUnsavedChangesWarning } from "../router";
import { verbatim } from "../translation";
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

type Notes = StoredSecret["notes"];

const toRows = (notes: Notes): Row[] => [...Object.entries(notes).filter(([key]) => key !== EXPIRES_KEY), ["", ""]];

/**
 * Edits a secret's custom metadata, and saves only the edited keys. The rows cannot be a `useDraft`, because their
 * names are edited too.
 */
function MetadataForm({ kv, name, notes, onSaved, onClose }: Props & { onClose: () => void }): JSX.Element {
  const [base, setBase] = useState(notes);
  const [expires, setExpires] = useState(notes[EXPIRES_KEY] ?? "");
  const [rows, setRows] = useState(() => toRows(notes));
  const entered = [...rows.map(([key, value]): Row => [key.trim(), value]), [EXPIRES_KEY, expires] as Row].filter(
    ([, value]) => value,
  );
  const [before, after] = [new Map(Object.entries(base)), new Map(entered)];
  const edits = [...new Set([...before.keys(), ...after.keys()])]
    .map((key) => [key, { from: before.get(key), to: after.get(key) }] as const)
    .filter(([, { from, to }]) => from !== to);
  useUnsavedChangesWarning(edits.length > 0);
  const updateRow = (index: number, row: Row): void => {
    const updated = rows.map((existing, position) => (position === index ? row : existing));
    setRows(updated.at(-1)?.some(Boolean) ? [...updated, ["", ""]] : updated);
  };
  const save = async (): Promise<void> => {
    if (after.has("")) throw new Error("Every note needs a name.");
    const [repeated] = entered.find(([key], index) => entered.findIndex(([other]) => other === key) < index) ?? [];
    if (repeated) throw new Error(`The name ${verbatim(repeated)} is used more than once.`);
    const path = kv.encodedApiPath("metadata", name);
    const current = (await get<{ custom_metadata: Notes | null }>(path)).custom_metadata ?? {};
    const { changes, conflicts } = applyEdits<Partial<Notes>>(current, Object.fromEntries(edits));
    const merged = { ...current, ...changes }; // A removed key is undefined, which JSON omits.
    if (conflicts.length) {
      throw new EditConflictError(() => {
        const kept = Object.entries({ ...merged, ...Object.fromEntries(conflicts.map((key) => [key, current[key]])) });
        const shown = Object.fromEntries(kept.filter(([, value]) => value)) as Notes;
        setBase(current);
        setRows(toRows(shown));
        setExpires(shown[EXPIRES_KEY] ?? "");
      });
    }
    if (edits.length) await post(path, { custom_metadata: merged });
    onClose();
    onSaved();
  };
  return (
    <Form action={save} submitLabel="Save" onCancel={onClose}>
      <Field
        label="Expires"
        type="date"
        min="2000-01-01" // Otherwise, a year with two digits is saved as one of the first century.
        max="9999-12-31"
        value={expires.slice(0, 10)}
        onValueChange={setExpires}
        hint="The date on which this password or key expires in the system that issued it. The server reminds its administrators a week before."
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
