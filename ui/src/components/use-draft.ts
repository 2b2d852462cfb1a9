import { useState } from "preact/hooks";
import { useUnsavedChangesWarning } from "../router";
import { applyEdits, EditConflictError, type Edits } from "./draft";
import { isSameValue } from "./same-value";

export interface DraftSource<T> {
  /** Read the form's fields from the server again. */
  read: () => Promise<T>;
  /**
   * Store the edits. `changes` has only the edited fields, for a PATCH or a write that keeps omitted fields. `merged`
   * has all fields as they were just read, with the changes, for a write that resets omitted fields.
   */
  write: (changes: Partial<T>, merged: T) => Promise<unknown>;
  /** The fields that are sets, such as members or policies. Additions and removals apply to their current members. */
  sets?: (keyof T)[];
}

export interface Draft<T> {
  /** What the form shows: the stored values, with the edits. */
  values: T;
  isDirty: boolean;
  set: <K extends keyof T>(field: K, value: T[K]) => void;
  /** Return the props of an input for a field. */
  bind: <K extends keyof T>(field: K) => { value: T[K]; onValueChange: (value: T[K]) => void };
  /** Write the edits, if there are any. Throws EditConflictError if someone else has changed an edited field. */
  save: () => Promise<void>;
  discard: () => void;
}

/** Hold the edits of a form whose fields were `loaded` by a query. Every form that changes an object uses this. */
export function useDraft<T extends object>(loaded: T, { read, write, sets }: DraftSource<T>): Draft<T> {
  const [edits, setEdits] = useState<Edits<T>>({});
  // A save reads newer values than the query has. They apply until the query has another result.
  const [observed, setObserved] = useState<{ replaces: T; values: T } | null>(null);
  const isObservedNewer = observed !== null && isSameValue(observed.replaces, loaded);
  if (observed && !isObservedNewer) setObserved(null);
  const stored = isObservedNewer ? observed.values : loaded;
  const values = { ...stored, ...applyEdits(stored, edits, sets).changes };

  const set: Draft<T>["set"] = (field, to) =>
    setEdits(({ [field]: earlier, ...others }) => {
      // A set shows the stored members with the edit applied, so the new value is relative to those.
      const from = earlier && !sets?.includes(field) ? earlier.from : stored[field];
      return (isSameValue(stored[field], to) ? others : { ...others, [field]: { from, to } }) as Edits<T>;
    });
  const forget = (fields: (keyof T)[], current: T): void => {
    setObserved({ replaces: loaded, values: current });
    // What the user has typed since the save began stays.
    const isKept = ([field, edit]: [string, unknown]): boolean =>
      !fields.includes(field as keyof T) || edit !== edits[field as keyof T];
    setEdits((latest) => {
      const kept = (Object.entries(latest) as [string, { from: unknown; to: unknown }][]).filter(isKept);
      const rebased = kept.map(([field, edit]) =>
        fields.includes(field as keyof T) ? [field, { ...edit, from: current[field as keyof T] }] : [field, edit],
      );
      return Object.fromEntries(rebased) as Edits<T>;
    });
  };
  const isDirty = Object.keys(edits).length > 0;
  useUnsavedChangesWarning(isDirty);
  const save = async (): Promise<void> => {
    if (!isDirty) return;
    const current = await read();
    const { changes, conflicts } = applyEdits(current, edits, sets);
    if (conflicts.length) throw new EditConflictError(() => forget(conflicts, current));
    const merged = { ...current, ...changes };
    await write(changes, merged);
    // The server may have normalized a value. The write has succeeded, even if it has taken away the access to read.
    forget(Object.keys(edits) as (keyof T)[], await read().catch(() => merged));
  };
  return {
    values,
    isDirty,
    set,
    bind: (field) => ({ value: values[field], onValueChange: (value) => set(field, value) }),
    save,
    discard: () => setEdits({}),
  };
}
