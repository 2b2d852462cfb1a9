// Parses Keeper's JSON export. table.ts handles its CSV export.

import {
  collectValues,
  NOTES_FIELD,
  type ParsedExport,
  PASSWORD_FIELD,
  TOTP_FIELD,
  URL_FIELD,
  USERNAME_FIELD,
} from "./item";
import { omittedFields } from "./omissions";

export interface KeeperExport {
  records: {
    title: string;
    login?: string;
    password?: string;
    login_url?: string;
    notes?: string;
    custom_fields?: Record<string, unknown>;
    folders?: { folder?: string; shared_folder?: string }[];
  }[];
}

const ACCOUNTED_FOR = [
  /^(uid|\$type|last_modified|schema|folders)(\.|$)/,
  /^custom_fields\./, // imported as JSON if they have parts
];

/** Return the key for a Keeper custom field, whose name is either plain or `$type:label:number`. */
export function keeperFieldName(name: string): string {
  if (name === "TFC:Keeper") return TOTP_FIELD;
  const [, type = "", label] = /^\$([^:]*)(?::([^:]*))?/.exec(name) ?? [];
  return type === "oneTimeCode" ? TOTP_FIELD : label || type || name;
}

const stringifyObject = (value: unknown): unknown =>
  typeof value === "object" && value ? JSON.stringify(value) : value;

export function parseKeeper({ records }: KeeperExport): ParsedExport {
  const items = records.map((record) => {
    const { folder, shared_folder } = record.folders?.[0] ?? {};
    return {
      folders: [shared_folder, folder].flatMap((path) => path?.split("\\") ?? []),
      name: record.title,
      values: collectValues([
        [USERNAME_FIELD, record.login],
        [PASSWORD_FIELD, record.password],
        [URL_FIELD, record.login_url],
        ...Object.entries(record.custom_fields ?? {}).map(
          ([name, value]) => [keeperFieldName(name), stringifyObject(value)] as const,
        ),
        [NOTES_FIELD, record.notes],
      ]),
    };
  });
  const skippedParts = items.flatMap((item, index) => omittedFields(records[index], item, ACCOUNTED_FOR));
  return { product: "Keeper", items, skipped: [], skippedParts };
}
