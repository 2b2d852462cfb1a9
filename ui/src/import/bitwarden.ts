// Parses Bitwarden's unencrypted JSON export, personal or of an organization.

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

interface Folder {
  id: string;
  name: string;
}

interface Entry {
  name: string;
  deletedDate?: string | null;
  notes?: string | null;
  folderId?: string | null;
  collectionIds?: string[] | null;
  login?: {
    username?: string | null;
    password?: string | null;
    totp?: string | null;
    fido2Credentials?: unknown[] | null;
    uris?: { uri: string | null }[] | null;
  } | null;
  card?: Record<string, unknown> | null;
  identity?: Record<string, unknown> | null;
  sshKey?: Record<string, unknown> | null;
  fields?: { name: string | null; value: string | null }[] | null;
}

export interface BitwardenExport {
  encrypted?: boolean;
  folders?: Folder[];
  collections?: Folder[];
  items: Entry[];
}

const ACCOUNTED_FOR = [
  /^(id|key|organizationId|folderId|collectionIds|type|reprompt|(revision|creation|archived)Date|secureNote\.type)$/,
  /^(login\.(passwordRevisionDate|uris\.(match|uriChecksum))|fields\.(name|type|linkedId))$/,
  /^login\.fido2Credentials\./, // listed as passkeys
];

/** Convert a Bitwarden export to items, skipping trash and passkeys. Throws ImportError if it is encrypted. */
export function parseBitwarden(file: BitwardenExport): ParsedExport {
  if (file.encrypted) {
    throw new ImportError(
      "This export is encrypted. In Bitwarden, choose Tools, Export vault, and the file format .json, without a password.",
    );
  }
  const folders = new Map([...(file.folders ?? []), ...(file.collections ?? [])].map(({ id, name }) => [id, name]));
  const toItem = (entry: Entry): ImportItem => {
    const { login } = entry;
    const folder = folders.get(entry.folderId ?? entry.collectionIds?.[0] ?? "") ?? "";
    return {
      folders: folder.split("/"), // Bitwarden nests folders with slashes
      name: entry.name,
      values: collectValues([
        [USERNAME_FIELD, login?.username],
        [PASSWORD_FIELD, login?.password],
        ...(login?.uris ?? []).map(({ uri }) => [URL_FIELD, uri] as const),
        [TOTP_FIELD, login?.totp],
        ...[entry.card, entry.identity, entry.sshKey].flatMap((details) => Object.entries(details ?? {})),
        ...(entry.fields ?? []).map(({ name, value }) => [name ?? "", value] as const),
        [NOTES_FIELD, entry.notes],
      ]),
    };
  };
  const activeEntries = file.items.filter(({ deletedDate }) => !deletedDate);
  return {
    product: "Bitwarden",
    items: activeEntries.map(toItem),
    skipped: file.items.filter(({ deletedDate }) => deletedDate).map(({ name }) => ({ name, reason: REASON_DELETED })),
    skippedParts: activeEntries.flatMap((entry) => [
      ...(entry.login?.fido2Credentials?.length ? [{ name: entry.name, reason: REASON_PASSKEY }] : []),
      ...omittedFields(entry, toItem(entry), ACCOUNTED_FOR),
    ]),
  };
}
