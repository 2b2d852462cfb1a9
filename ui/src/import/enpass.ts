// Parses Enpass's JSON export.

import {
  collectValues,
  type ImportItem,
  NOTES_FIELD,
  type ParsedExport,
  PASSWORD_FIELD,
  REASON_ATTACHMENT,
  REASON_DELETED,
  TOTP_FIELD,
  URL_FIELD,
  USERNAME_FIELD,
} from "./item";
import { omittedFields } from "./omissions";

interface Field {
  label: string;
  type: string;
  value: string;
  deleted?: number;
}

interface Entry {
  title: string;
  note?: string;
  trashed?: number;
  fields?: Field[];
  folders?: string[];
  attachments?: { name?: string }[];
}

export interface EnpassExport {
  folders?: { uuid: string; title: string; parent_uuid?: string }[];
  items: Entry[];
}

const ACCOUNTED_FOR = [
  /^(uuid|subtitle|category(_name)?|template_type|auto_submit|favorite|archived|trashed|folders|icon(\..*)?)$/,
  /^(fields\.)?(created|updated|value_updated)(_at|At)$/,
  /^fields\.(label|type|order|sensitive|uid|deleted)$/,
  /^attachments\./, // listed by name
];

const FIELD_BY_TYPE: Record<string, string> = {
  username: USERNAME_FIELD,
  password: PASSWORD_FIELD,
  url: URL_FIELD,
  totp: TOTP_FIELD,
};

/**
 * Collect an entry's values. The first field of each standard type gets the standard name; others keep their labels.
 */
function entryValues({ fields = [], note }: Entry): ImportItem["values"] {
  const active = fields.filter(({ type, deleted }) => type !== "section" && !deleted);
  const standard = Object.keys(FIELD_BY_TYPE).flatMap((type) => active.find((field) => field.type === type) ?? []);
  const custom = active.filter((field) => !standard.includes(field));
  return collectValues([
    ...standard.map(({ type, value }) => [FIELD_BY_TYPE[type] ?? type, value] as const),
    ...custom.map(({ label, type, value }) => [label || type, value] as const),
    [NOTES_FIELD, note],
  ]);
}

/** Convert an Enpass export to items, reporting trashed entries and attachments as skipped. */
export function parseEnpass(file: EnpassExport): ParsedExport {
  const folders = new Map((file.folders ?? []).map((folder) => [folder.uuid, folder]));
  const folderPath = (uuid: string | undefined, descendants: string[] = []): string[] => {
    const folder = folders.get(uuid ?? "");
    if (!folder || descendants.length > folders.size) return descendants;
    return folderPath(folder.parent_uuid, [folder.title, ...descendants]);
  };
  const activeEntries = file.items.filter(({ trashed }) => !trashed);
  const toItem = (entry: Entry): ImportItem => ({
    folders: folderPath(entry.folders?.[0]),
    name: entry.title,
    values: entryValues(entry),
  });
  return {
    product: "Enpass",
    items: activeEntries.map(toItem),
    skipped: file.items.filter(({ trashed }) => trashed).map(({ title }) => ({ name: title, reason: REASON_DELETED })),
    skippedParts: activeEntries.flatMap((entry) => [
      ...(entry.attachments ?? []).map(({ name = "" }) => ({
        name: `${entry.title}: ${name}`,
        reason: REASON_ATTACHMENT,
      })),
      ...omittedFields(entry, toItem(entry), ACCOUNTED_FOR),
    ]),
  };
}
