// KeePass field references: `{REF:P@I:UUID}` stands for the password of the entry with that UUID.

const REFERENCE = /\{REF:([TUPAN])@I:([0-9A-F]{32})\}/gi;
const ANY_REFERENCE = /\{REF:[TUPAN]@[TUPANIO]:/i;
const FIELD_BY_CODE: Record<string, string> = { T: "Title", U: "UserName", P: "Password", A: "URL", N: "Notes" };

/** References can be nested or circular. */
const MAX_REFERENCE_DEPTH = 3;

export const REASON_UNRESOLVED_REFERENCE = "The password refers to an entry that was not found";

export const containsReference = (text: string | undefined): boolean => ANY_REFERENCE.test(text ?? "");

const base64ToHex = (uuid: string): string =>
  [...atob(uuid)].map((letter) => letter.charCodeAt(0).toString(16).padStart(2, "0")).join("");

/** Return a function that expands the references in a text. `entries` has each entry's base64 UUID and fields. */
export function createReferenceResolver(
  entries: Iterable<readonly [string, Map<string, string>]>,
): (text: string) => string {
  const fieldsByUuid = new Map([...entries].map(([uuid, fields]) => [base64ToHex(uuid), fields]));
  const resolve = (text: string, depth: number): string =>
    text.replace(REFERENCE, (reference, field: string, uuid: string) => {
      const value = fieldsByUuid.get(uuid.toLowerCase())?.get(FIELD_BY_CODE[field.toUpperCase()] ?? "");
      return value === undefined || depth === MAX_REFERENCE_DEPTH ? reference : resolve(value, depth + 1);
    });
  return (text) => resolve(text, 0);
}
