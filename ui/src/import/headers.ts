// Recognizes CSV columns by the headers that password managers and browsers write.

import { NOTES_FIELD, PASSWORD_FIELD, TOTP_FIELD, URL_FIELD, USERNAME_FIELD } from "./item";

/** Column kinds, in addition to the standard field names in item.ts. */
export const NAME_COLUMN = "name";
export const FOLDER_COLUMN = "folder";
export const CUSTOM_FIELD_COLUMN = "field";
/** Several custom fields in one cell (Bitwarden, NordPass). */
export const FIELD_LIST_COLUMN = "fields";
/** The name of a field, whose value is in the next column. */
export const FIELD_NAME_COLUMN = "pair";
/** One RoboForm field per cell, from this column to the end of the row. */
export const TRAILING_FIELDS_COLUMN = "rest";
export const IGNORED_COLUMN = "";

/** Normalized headers for each kind. If a table has several of one kind, the earliest in this list wins. */
const HEADERS_BY_KIND: Record<string, string[]> = {
  [NAME_COLUMN]: ["name", "title", "account", "entry", "item", "service"],
  [FOLDER_COLUMN]: ["folder", "group", "collections", "grouping", "category", "vault"],
  [USERNAME_FIELD]: ["username", "loginusername", "user", "login", "loginname", "email"],
  [PASSWORD_FIELD]: ["password", "loginpassword", "pass", "pwd"],
  [URL_FIELD]: ["url", "loginuri", "website", "websiteaddress", "uri", "address", "site"],
  [TOTP_FIELD]: ["totp", "logintotp", "otpauth", "otp", "onetimepassword", "otpurl", "otpsecret"],
  [NOTES_FIELD]: ["notes", "note", "comments", "comment", "extra"],
  [FIELD_LIST_COLUMN]: ["fields", "customfields", "additionalurls"],
  [TRAILING_FIELDS_COLUMN]: ["rffieldsv2", "rffields"],
  // Metadata that only matters to the exporting application.
  [IGNORED_COLUMN]: [
    "favorite",
    "fav",
    "archived",
    "archiveddate",
    "type",
    "reprompt",
    "icon",
    "lastmodified",
    "created",
    "createtime",
    "modifytime",
    "httprealm",
    "formactionorigin",
    "guid",
    "timecreated",
    "timelastused",
    "timepasswordchanged",
  ],
};

const normalizeHeader = (header: string): string => header.toLowerCase().replace(/[^\p{L}\p{N}]/gu, "");

/** Compare two headers, ignoring case, spaces and punctuation. */
export const headerMatches = (header: string, name: string): boolean =>
  normalizeHeader(header) === normalizeHeader(name);

/** Guess each column's kind from its header. Unknown headers become custom fields. */
export function columnKindsFromHeaders(headers: string[]): string[] {
  const names = headers.map(normalizeHeader);
  const kinds: string[] = headers.map((header) => (header ? CUSTOM_FIELD_COLUMN : IGNORED_COLUMN));
  for (const [kind, aliases] of Object.entries(HEADERS_BY_KIND)) {
    const indexes = aliases.map((name) => names.indexOf(name)).filter((index) => index >= 0);
    for (const index of [IGNORED_COLUMN, FIELD_LIST_COLUMN].includes(kind) ? indexes : indexes.slice(0, 1))
      kinds[index] = kind;
  }
  return kinds;
}

const SECRET_KINDS = [PASSWORD_FIELD, TOTP_FIELD, NOTES_FIELD];
const IDENTIFYING_KINDS = [NAME_COLUMN, USERNAME_FIELD, URL_FIELD, FOLDER_COLUMN];

/** Check whether a row is a header: it has enough known column names, and no URL or email address. */
export function isHeaderRow(cells: string[]): boolean {
  const filled = cells.filter((cell) => cell.trim());
  const kinds = columnKindsFromHeaders(filled);
  const knownCount = kinds.filter((kind) => kind !== CUSTOM_FIELD_COLUMN).length;
  return (
    SECRET_KINDS.some((kind) => kinds.includes(kind)) &&
    IDENTIFYING_KINDS.some((kind) => kinds.includes(kind)) &&
    knownCount > Math.min(3, filled.length / 2) &&
    !filled.some((cell) => /:\/\/|@/.test(cell))
  );
}
