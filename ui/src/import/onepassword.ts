// Parses 1Password's unencrypted export: a zip archive (.1pux) with JSON in export.data.

import {
  collectValues,
  type ImportItem,
  NOTES_FIELD,
  type ParsedExport,
  PASSWORD_FIELD,
  REASON_DELETED,
  TOTP_FIELD,
  URL_FIELD,
  USERNAME_FIELD,
} from "./item";
import { omittedFields } from "./omissions";

/** `value` has one key, which names the type. */
interface Field {
  title?: string;
  id?: string;
  value?: Record<string, unknown>;
}

interface Entry {
  state?: string;
  trashed?: boolean;
  overview: { title?: string; url?: string; urls?: { url: string }[] | null };
  details: {
    loginFields?: { designation?: string; name?: string; id?: string; value?: unknown }[] | null;
    password?: string;
    notesPlain?: string;
    sections?: { title?: string; fields?: Field[] | null }[] | null;
    documentAttributes?: unknown;
  };
}

interface Vault {
  attrs: { name: string };
  items: (Entry | { item: Entry })[];
}

const ACCOUNTED_FOR = [
  /^(uuid|favIndex|createdAt|updatedAt|state|categoryUuid)$/,
  /^overview\.(subtitle|ainfo|ps|pbe|icons|watchtowerExclusions|urls\.(label|mode))(\.|$)/,
  /^details\.(htmlForm\.|loginFields\.(id|name|type|fieldType|designation)$|sections\.(title|name)$)/,
  /^details\.sections\.fields\.(title|id|indexAtSource|placeholder|clipboardFilter|inputTraits)(\.|$)/,
  // Dates are converted, and the metadata of an SSH key is derived from the key.
  /^details\.sections\.fields\.value\.(date$|monthYear$|sshKey\.metadata\.)/,
  // parseArchive lists the attachments.
  /^(file|details\.documentAttributes|details\.sections\.fields\.value\.file)\./,
];

/** Format a field's value as text. Dates are Unix seconds, or a year and month such as 202612. */
function fieldText({ value = {} }: Field): string {
  const [type, content] = Object.entries(value)[0] ?? ["", ""];
  if (content == null || content === "") return "";
  if (type === "date") return new Date(Number(content) * 1000).toISOString().slice(0, 10);
  if (type === "monthYear") return String(content).replace(/^(\d{4})(\d\d)$/, "$1-$2");
  if (type === "sshKey") return String((content as { privateKey?: string }).privateKey ?? "");
  if (typeof content === "object") {
    return Object.values(content as object)
      .filter((part) => typeof part === "string" && part)
      .join("\n");
  }
  return String(content);
}

function toItem({ overview, details }: Entry, folder: string): ImportItem {
  const loginFields = details.loginFields ?? [];
  const [username, password] = ["username", "password"].map((kind) =>
    loginFields.find(({ designation, value }) => designation === kind && value),
  );
  const otherLoginFields = loginFields.filter((field) => field !== username && field !== password);
  const passwords = new Set([password?.value, details.password]);
  const fields = (details.sections ?? []).flatMap((section) => section.fields ?? []);
  const totpFields = fields.filter(({ value }) => "totp" in (value ?? {}));
  const others = fields.filter((field) => !totpFields.includes(field) && !("file" in (field.value ?? {})));
  const urls = new Set([overview.url, ...(overview.urls ?? []).map(({ url }) => url)]);
  return {
    folders: [folder],
    name: overview.title?.trim() || "without a title",
    values: collectValues([
      [USERNAME_FIELD, username?.value],
      ...[...passwords].map((value) => [PASSWORD_FIELD, value] as const),
      ...[...urls].map((url) => [URL_FIELD, url] as const),
      ...totpFields.map((field) => [TOTP_FIELD, fieldText(field)] as const),
      ...others.map((field) => [field.title || field.id || "", fieldText(field)] as const),
      [NOTES_FIELD, details.notesPlain],
      // The names come from a site's form, so these are last and cannot take a standard key from another field.
      ...otherLoginFields.map(({ name, id, designation, value }) => [name || id || designation || "", value] as const),
    ]),
  };
}

/** Parse the contents of export.data, skipping trashed entries. */
export function parseOnePassword(data: string): ParsedExport {
  const result: ParsedExport = { product: "1Password", items: [], skipped: [], skippedParts: [] };
  const { accounts } = JSON.parse(data) as { accounts: { vaults: Vault[] }[] };
  for (const vault of accounts.flatMap(({ vaults }) => vaults)) {
    for (const record of vault.items) {
      const entry = "item" in record ? record.item : record;
      const item = toItem(entry, vault.attrs.name);
      if (entry.trashed) {
        result.skipped.push({ name: item.name, reason: REASON_DELETED });
        continue;
      }
      result.items.push(item);
      result.skippedParts.push(...omittedFields(entry, item, ACCOUNTED_FOR));
    }
  }
  return result;
}
