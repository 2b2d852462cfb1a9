// Applies a form's edits to an object that someone else may have changed since it was loaded.

import { isSameValue } from "./same-value";

/** A field's value at its first edit, and its value now. */
export type Edits<T> = { [K in keyof T]?: { from: T[K]; to: T[K] } };

/** Add the members that an edit has added to `current`, and remove those that it has removed. */
function applyToSet(current: unknown[], from: unknown[], to: unknown[]): unknown[] {
  const [before, after] = [new Set(from), new Set(to)];
  const kept = current.filter((member) => after.has(member) || !before.has(member));
  return [...new Set([...kept, ...to.filter((member) => !before.has(member))])];
}

/**
 * Return the edited fields as they must be written, and those whose `current` value is neither the one that the user
 * has replaced nor the new one. The fields in `sets` are arrays whose members are merged, so they never conflict.
 */
export function applyEdits<T extends object>(
  current: T,
  edits: Edits<T>,
  sets: (keyof T)[] = [],
): { changes: Partial<T>; conflicts: (keyof T)[] } {
  const changes: Partial<Record<keyof T, unknown>> = {};
  const conflicts: (keyof T)[] = [];
  for (const [field, { from, to }] of Object.entries(edits) as [keyof T, { from: unknown; to: unknown }][]) {
    if (sets.includes(field)) {
      changes[field] = applyToSet((current[field] ?? []) as unknown[], (from ?? []) as unknown[], to as unknown[]);
      continue;
    }
    changes[field] = to;
    if (!isSameValue(current[field], from) && !isSameValue(current[field], to)) conflicts.push(field);
  }
  return { changes: changes as Partial<T>, conflicts };
}

/** Someone else has changed an edited field. `showCurrent` replaces the conflicting edits with their values. */
export class EditConflictError extends Error {
  constructor(readonly showCurrent: () => void) {
    super("Someone else has changed the same setting since you began to edit it, so nothing was saved.");
  }
}
