// Parses Proton Pass's JSON export.

import {
  collectValues,
  ImportError,
  type ImportItem,
  NOTES_FIELD,
  type ParsedExport,
  PASSWORD_FIELD,
  REASON_DELETED,
  REASON_PASSKEY,
  TOTP_FIELD,
  URL_FIELD,
  USERNAME_FIELD,
} from "./item";
import { omittedFields } from "./omissions";

interface Field {
  fieldName: string;
  data?: { content?: string; totpUri?: string; timestamp?: string };
}

interface Entry {
  /** See STATE_TRASHED. */
  state: number;
  aliasEmail?: string | null;
  data: {
    metadata: { name: string; note?: string };
    extraFields?: Field[];
    content: Record<string, unknown> & { urls?: string[]; passkeys?: unknown[] };
  };
}

export interface ProtonPassExport {
  encrypted?: boolean;
  vaults: Record<string, { name: string; items: Entry[] }>;
}

const STATE_TRASHED = 2;
const LOGIN_KEYS = ["itemUsername", "itemEmail", "username", "password", "urls", "totpUri", "passkeys"];

const ACCOUNTED_FOR = [
  /^(itemId|shareId|shareCount|state|contentFormatVersion|(create|modify|lastUse)Time)$/,
  /^data\.(type$|metadata\.itemUuid$|platformSpecific\.)/,
  /^data\.(extraFields|content\..+)\.(fieldName|type|sectionName)$/,
  /^data\.content\.passkeys\./, // listed as passkeys
];

const customFields = (fields: Field[] = []): [string, unknown][] =>
  fields.map(({ fieldName, data }) => [fieldName, data?.content ?? data?.totpUri ?? data?.timestamp]);

/** Return the fields of cards, identities and other types: scalar values, and custom fields, including in sections. */
const nonLoginFields = (content: Record<string, unknown>): [string, unknown][] =>
  Object.entries(content)
    .filter(([name]) => !LOGIN_KEYS.includes(name))
    .flatMap(([name, value]): [string, unknown][] => {
      if (!Array.isArray(value)) return typeof value === "object" ? [] : [[name, value]];
      return value.flatMap((field: Field & { sectionFields?: Field[] }) =>
        customFields(field.sectionFields ?? [field]),
      );
    });

function entryValues({ aliasEmail, data: { metadata, extraFields, content } }: Entry): ImportItem["values"] {
  const user = content.itemUsername || content.username; // older versions have one field for username and email
  return collectValues([
    [USERNAME_FIELD, user || content.itemEmail],
    [PASSWORD_FIELD, content.password],
    ...(content.urls ?? []).map((url) => [URL_FIELD, url] as const),
    [TOTP_FIELD, content.totpUri],
    ["email", (user && content.itemEmail) || aliasEmail],
    ...nonLoginFields(content),
    ...customFields(extraFields),
    [NOTES_FIELD, metadata.note],
  ]);
}

/** Convert a Proton Pass export to items, with a folder for each vault. Throws ImportError if it is encrypted. */
export function parseProtonPass({ encrypted, vaults }: ProtonPassExport): ParsedExport {
  if (encrypted) {
    throw new ImportError("This Proton Pass export is encrypted. Export again from Proton Pass in JSON or CSV format.");
  }
  const result: ParsedExport = { product: "Proton Pass", items: [], skipped: [], skippedParts: [] };
  for (const vault of Object.values(vaults)) {
    for (const entry of vault.items) {
      const { name } = entry.data.metadata;
      if (entry.state === STATE_TRASHED) {
        result.skipped.push({ name, reason: REASON_DELETED });
        continue;
      }
      const item = { folders: [vault.name], name, values: entryValues(entry) };
      result.items.push(item);
      result.skippedParts.push(...omittedFields(entry, item, ACCOUNTED_FOR));
      if (entry.data.content.passkeys?.length) result.skippedParts.push({ name, reason: REASON_PASSKEY });
    }
  }
  return result;
}
