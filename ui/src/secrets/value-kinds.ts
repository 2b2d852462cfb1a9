// Classifies a secret's values by key and content: sensitive or not, URL, or TOTP key.

import type { Data } from "../api";
import { formatValue } from "./diff";

/** Keys whose values are shown unmasked. */
const NON_SENSITIVE_KEY =
  /^((user|login|host|db|database|server)[ _-]?(name)?|e-?mail([ _-]?address)?|ur[il]|web ?site|address|port|region)$/i;
/** A key such as APP_URL may also name a webhook or a database, so its value is shown only if it is a bare origin. */
const URL_VARIABLE = /[ _-]ur[il]$/i;
const HTTP_ORIGIN = /^https?:\/\/[\w.-]+(:\d+)?\/?$/i;
const HTTP_URL = /^https?:\/\//i;
/** Credentials inside an otherwise harmless value, such as a password in a URL or a webhook token. */
const EMBEDDED_CREDENTIAL = /:\/\/[^/]*@|[\w-]{20,}|[?&][^=]*(key|token|secret|sig|pass|code)[^=]*=/i;

/** Check whether a value, such as a username or host, is safe to show unmasked. */
export const isNonSensitive = (name: string, value: string): boolean =>
  (NON_SENSITIVE_KEY.test(name.trim()) || (URL_VARIABLE.test(name) && HTTP_ORIGIN.test(value))) &&
  !EMBEDDED_CREDENTIAL.test(value);

export const isHttpUrl = (value: string): boolean => HTTP_URL.test(value);

export const isTotp = (name: string, value: string): boolean =>
  /^otpauth:\/\/totp\//i.test(value) || /^(totp|otp|2fa|one-time (code|password))$/i.test(name.trim());

/** The keys that are displayed first, in this order. */
const KEY_ORDER = [/^(user|login)/i, /^e-?mail/i, /pass|^pin$/i, /^(totp|otp|2fa|one-time)/i, /^(ur[il]|web ?site)$/i];

const keyRank = (name: string): number => {
  const index = KEY_ORDER.findIndex((pattern) => pattern.test(name));
  return index < 0 ? KEY_ORDER.length : index;
};

/** Return a secret's entries by importance: username, email, password, TOTP, URL, then the rest. */
export const sortedEntries = <T>(data: Record<string, T>): [string, T][] =>
  Object.entries(data).sort(([a], [b]) => keyRank(a) - keyRank(b));

/** The keys that name a secret's password, from the most to the least certain. */
const PASSWORD_KEYS = [
  /^password$/i,
  /^(pass(wd|phrase)?|pwd?)$/i,
  /(password|passphrase|passwd|[ _.-]pass)[ _-]?\d*$/i,
  /(^|[ _.-])(pin|token|secret|(api)?key)$/i,
];
/** These may be masked, but are no password. */
const DESCRIPTIVE_KEY = /^(user|login|e-?mail|ur[il]|web ?site|notes?$)|hint/i;

/** Return the key and value of the password, or else of another credential. Throws if there is none. */
export function primaryEntry(data: Data): [string, string] {
  const entries = sortedEntries(data).map(([name, value]): [string, string] => [name, formatValue(value)]);
  const sensitive = entries.filter(([name, value]) => !isNonSensitive(name, value) && !isTotp(name, value));
  const [first] = [
    ...PASSWORD_KEYS.flatMap((pattern) => sensitive.filter(([name]) => pattern.test(name.trim()))),
    ...sensitive.filter(([name]) => !DESCRIPTIVE_KEY.test(name)),
  ];
  if (!first) throw new Error("This secret has no password. Open it to see its values.");
  return first;
}

const MAX_KEYS_OF_SHORT_SECRET = 6;

/** A long secret, such as an imported `.env` file, is shown as a table. */
export const isLong = (data: object): boolean => Object.keys(data).length > MAX_KEYS_OF_SHORT_SECRET;

/** Return a secret's entries for its page. A long one is in alphabetical order, which keeps each prefix together. */
export const displayedEntries = <T>(data: Record<string, T>): [string, T][] =>
  isLong(data)
    ? Object.entries(data).sort(([a], [b]) => a.localeCompare(b, "en", { numeric: true }))
    : sortedEntries(data);
