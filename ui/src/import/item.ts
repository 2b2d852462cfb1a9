// The format-independent representation of a password manager's export.

/** A secret's keys and values, in display order. */
export type Values = Record<string, string>;

export interface ImportItem {
  /** The enclosing folders, outermost first. */
  folders: string[];
  name: string;
  values: Values;
}

/** An entry, or part of one, that is not imported. */
export interface SkippedItem {
  name: string;
  /** Shown as the heading for all entries that were skipped for this reason. */
  reason: string;
}

/** Reasons for skipping an entry or a part of one. */
export const REASON_DELETED = "Deleted before the export";
export const REASON_ATTACHMENT = "Attachments";
export const REASON_PASSKEY = "Passkeys";
export const REASON_HISTORY = "Password history";
export const REASON_OTHER_FIELD = "Other fields";

export interface ParsedExport {
  /** The display name of the exporting application. */
  product: string;
  items: ImportItem[];
  skipped: SkippedItem[];
  /** Unsupported parts of imported entries, such as attachments. */
  skippedParts: SkippedItem[];
}

/** The standard keys that all formats map to. The UI shows a one-time code for `totp`. */
export const USERNAME_FIELD = "username";
export const PASSWORD_FIELD = "password";
export const URL_FIELD = "url";
export const TOTP_FIELD = "totp";
export const NOTES_FIELD = "notes";

/** Build a secret's values from pairs, dropping empty values and numbering duplicate names ("url", "url 2"). */
export function collectValues(pairs: Iterable<readonly [string, unknown]>): Values {
  const values = new Map<string, string>();
  for (const [rawName, value] of pairs) {
    const text = value == null ? "" : String(value);
    if (!text || (!text.trim() && rawName !== PASSWORD_FIELD)) continue; // a password may consist of spaces
    const name = rawName.trim() || "field";
    let uniqueName = name;
    for (let suffix = 2; values.has(uniqueName); suffix++) uniqueName = `${name} ${suffix}`;
    values.set(uniqueName, text);
  }
  return Object.fromEntries(values);
}

/** A file cannot be imported. The message tells the user what to do. */
export class ImportError extends Error {}
