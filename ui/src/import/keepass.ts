// Parses the XML export of KeePass 2 and KeePassXC.

import {
  collectValues,
  ImportError,
  type ImportItem,
  NOTES_FIELD,
  type ParsedExport,
  PASSWORD_FIELD,
  REASON_ATTACHMENT,
  REASON_DELETED,
  REASON_OTHER_FIELD,
  TOTP_FIELD,
  URL_FIELD,
  USERNAME_FIELD,
} from "./item";
import { omittedFields } from "./omissions";
import { containsReference, createReferenceResolver, REASON_UNRESOLVED_REFERENCE } from "./references";

const FIELD_BY_KEY: Record<string, string> = {
  UserName: USERNAME_FIELD,
  Password: PASSWORD_FIELD,
  URL: URL_FIELD,
  Notes: NOTES_FIELD,
  otp: TOTP_FIELD,
};
const LEADING_KEYS = ["UserName", "Password", "URL", "otp"];
const TRAILING_KEY = "Notes";

const ACCOUNTED_FOR = [
  /^(UUID|IconID|CustomIconUUID|(Fore|Back)groundColor|QualityCheck|PreviousParentGroup|Times|CustomData)(\.|$)/,
  /^AutoType\.(Enabled|DataTransferObfuscation|Association\.Window)$/,
  /^(String|Binary)\./, // toItem imports every string, and attachments are listed by name
];

/** Convert an element to its text or, if it has child elements, to a list of `{ tag: content }`. */
function toJson(element: Node): unknown {
  const children = [...element.childNodes].filter((child) => child.nodeType === child.ELEMENT_NODE);
  return children.length ? children.map((child) => ({ [child.nodeName]: toJson(child) })) : element.textContent;
}

const childElements = (parent: Element | undefined, name: string): Element[] =>
  [...(parent?.childNodes ?? [])].filter((element): element is Element => element.nodeName === name);

const childText = (parent: Element | undefined, name: string): string =>
  childElements(parent, name)[0]?.textContent ?? "";

/**
 * Remove the TOTP fields of KeePassXC, KeePass or an older plugin from `fields`, and return the key or otpauth URI. If an
 * entry has several keys, the others stay in `fields`.
 */
function extractTotp(name: string, fields: Map<string, string>): string {
  const take = (key: string): string => {
    const value = fields.get(key) ?? "";
    fields.delete(key);
    return value;
  };
  if (fields.get("otp")) return take("otp");
  if (fields.get("TimeOtp-Secret-Base32")) {
    return toTotpValue(name, take("TimeOtp-Secret-Base32"), {
      period: take("TimeOtp-Period"),
      digits: take("TimeOtp-Length"),
      algorithm: take("TimeOtp-Algorithm")
        .replace(/^HMAC-/, "")
        .replace("-", ""),
    });
  }
  if (!fields.get("TOTP Seed")) return "";
  const [period, digits] = take("TOTP Settings").split(";");
  return toTotpValue(name, take("TOTP Seed"), { period, digits });
}

/** Read an entry's string fields. Throws ImportError if any value is encrypted. */
function readFields(entry: Element): Map<string, string> {
  const strings = childElements(entry, "String");
  if (strings.some((element) => childElements(element, "Value")[0]?.getAttribute("Protected") === "True")) {
    throw new ImportError(
      "The passwords in this file are encrypted. In KeePass, choose File, Export, KeePass XML (2.x).",
    );
  }
  return new Map(strings.map((element) => [childText(element, "Key"), childText(element, "Value")]));
}

function toItem(entry: Element, folders: string[], resolveReferences: (text: string) => string): ImportItem {
  const fields = new Map([...readFields(entry)].map(([key, value]) => [key, resolveReferences(value)]));
  const name = fields.get("Title")?.trim() || "without a title";
  fields.delete("Title");
  fields.set("otp", extractTotp(name, fields));
  const others = [...fields.keys()].filter((key) => !LEADING_KEYS.includes(key) && key !== TRAILING_KEY);
  return {
    folders,
    name,
    values: collectValues(
      [...LEADING_KEYS, ...others, TRAILING_KEY].map((key) => [FIELD_BY_KEY[key] ?? key, fields.get(key)] as const),
    ),
  };
}

/** Parse a KeePass XML export, skipping the recycle bin and history. Throws ImportError if it is incomplete. */
export function parseKeePassXml(xml: string): ParsedExport {
  const file = new DOMParser().parseFromString(xml, "text/xml");
  const root = file.documentElement;
  const rootGroup =
    root?.nodeName === "KeePassFile" ? childElements(childElements(root, "Root")[0], "Group")[0] : undefined;
  if (root?.nodeName === "pwlist") {
    throw new ImportError("KeePass 1.x XML exports are not supported. In KeePass, choose File, Export, CSV File.");
  }
  // For malformed XML, browsers return a partial document with a parsererror element.
  if (!rootGroup || file.getElementsByTagName("parsererror").length) {
    throw new ImportError(
      "This file is not a complete KeePass export. In KeePass, choose File, Export, KeePass XML (2.x).",
    );
  }
  const recycleBinUuid = childText(childElements(root, "Meta")[0], "RecycleBinUUID");
  const result: ParsedExport = { product: "KeePass", items: [], skipped: [], skippedParts: [] };
  const entries = [...file.getElementsByTagName("Entry")].filter((element) => element.parentNode?.nodeName === "Group");
  const resolveReferences = createReferenceResolver(
    entries.map((element) => [childText(element, "UUID"), readFields(element)] as const),
  );
  const visit = (group: Element, folders: string[], deleted: boolean): void => {
    if (!deleted && childText(group, "Notes").trim()) {
      result.skippedParts.push({ name: `${childText(group, "Name")}: Notes`, reason: REASON_OTHER_FIELD });
    }
    for (const element of childElements(group, "Entry")) {
      const entry = toItem(element, folders, resolveReferences);
      if (deleted || containsReference(entry.values[PASSWORD_FIELD])) {
        result.skipped.push({ name: entry.name, reason: deleted ? REASON_DELETED : REASON_UNRESOLVED_REFERENCE });
        continue;
      }
      result.items.push(entry);
      result.skippedParts.push(
        ...childElements(element, "Binary").map((file) => ({
          name: `${entry.name}: ${childText(file, "Key")}`,
          reason: REASON_ATTACHMENT,
        })),
        ...omittedFields(toJson(element), entry, ACCOUNTED_FOR),
      );
    }
    for (const element of childElements(group, "Group")) {
      visit(
        element,
        [...folders, childText(element, "Name")],
        deleted || childText(element, "UUID") === recycleBinUuid,
      );
    }
  };
  visit(rootGroup, [], false); // the root group is the database, not a folder
  return result;
}

interface TotpSettings {
  period?: string | undefined;
  digits?: string | undefined;
  algorithm?: string | undefined;
}

/** Return `secret` as is or, if any setting differs from the TOTP defaults, as an otpauth:// URI. */
export function toTotpValue(name: string, secret: string, { period, digits, algorithm }: TotpSettings): string {
  const nonDefault = Object.entries({
    period: period === "30" ? "" : period,
    digits: digits === "6" ? "" : digits,
    algorithm: algorithm === "SHA1" ? "" : algorithm,
  }).filter((pair): pair is [string, string] => Boolean(pair[1]));
  if (!nonDefault.length) return secret;
  const query = new URLSearchParams([["secret", secret.replace(/\s/g, "")], ...nonDefault]);
  return `otpauth://totp/${encodeURIComponent(name)}?${query}`;
}
