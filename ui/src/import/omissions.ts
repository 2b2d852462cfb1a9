// Finds what a parser has left behind by comparing its result with the export, so that no field is lost silently.

import { type ImportItem, REASON_HISTORY, REASON_OTHER_FIELD, type SkippedItem } from "./item";

interface Leaf {
  /** The keys that lead to the value, joined by dots, without array indexes. */
  path: string;
  /** The name that the user gave the enclosing field, if any. */
  label: string;
  text: string;
}

/** Yield the strings and numbers in a JSON value. Booleans are the exporting application's flags. */
function* leaves(value: unknown, path: string, label: string): Generator<Leaf> {
  if (typeof value === "string" || typeof value === "number") {
    yield { path, label, text: String(value).trim() };
  } else if (Array.isArray(value)) {
    for (const element of value as (Record<string, unknown> | null)[]) {
      const ownLabel = element?.label || element?.title || element?.fieldName;
      yield* leaves(element, path, typeof ownLabel === "string" ? ownLabel : label);
    }
  } else if (value && typeof value === "object") {
    for (const [key, child] of Object.entries(value)) yield* leaves(child, path ? `${path}.${key}` : key, label);
  }
}

/**
 * List the fields of an exported `entry` whose values are not in the `item` that was made from it.
 *
 * `accountedFor` matches the paths that need no listing: the application's own metadata, and values that the parser
 * converts or lists itself. Any other path is listed, so a field that an application adds later is listed too.
 */
export function omittedFields(entry: unknown, item: ImportItem, accountedFor: RegExp[]): SkippedItem[] {
  // A value with several parts, such as an address, is imported with one part on each line.
  const importedTexts = [item.name, ...Object.values(item.values)].flatMap((text) => [text, ...text.split("\n")]);
  const imported = new Set(importedTexts.map((text) => text.trim()));
  const reasonByName = new Map<string, string>();
  for (const { path, label, text } of leaves(entry, "", "")) {
    if (!text || imported.has(text) || accountedFor.some((pattern) => pattern.test(path))) continue;
    if (/(^|\.)(password)?history(\.|$)/i.test(path)) reasonByName.set(item.name, REASON_HISTORY);
    else reasonByName.set(`${item.name}: ${label ? `${label} (${path})` : path}`, REASON_OTHER_FIELD);
  }
  return [...reasonByName].map(([name, reason]) => ({ name, reason }));
}
