// Assigns a path to each imported item.

import type { ImportItem, SkippedItem, Values } from "./item";

const MAX_SEGMENT_LENGTH = 100;

/**
 * Sanitize a name for use as a path segment, replacing slashes and characters that are special in policies and URLs.
 */
export function toPathSegment(name: string): string {
  const sanitized = name
    .normalize("NFC")
    .replace(/[\p{Cc}\s]+/gu, " ")
    .replace(/[/\\*+?#%]+/g, "-")
    .trim()
    .replace(/^\.+$/, "-");
  return [...sanitized].slice(0, MAX_SEGMENT_LENGTH).join("").trim();
}

export interface PlannedSecret {
  /** Relative to the mount. */
  path: string;
  /** The path without the number that tells entries of the same name apart. */
  basePath: string;
  values: Values;
}

export const numberedPath = (basePath: string, number: number): string => `${basePath} (${number})`;

/** Assign paths under `folder`. Items with the same name are numbered; empty items and exact duplicates are skipped. */
export function planImport(items: ImportItem[], folder: string): { secrets: PlannedSecret[]; skipped: SkippedItem[] } {
  const planned = new Map<string, PlannedSecret>();
  const skipped: SkippedItem[] = [];
  for (const { folders, name, values } of items) {
    const segments = [...folder.split("/"), ...folders].map(toPathSegment).filter(Boolean);
    const basePath = [...segments, toPathSegment(name) || "unnamed"].join("/");
    if (!Object.keys(values).length) {
      skipped.push({ name: basePath, reason: "Empty entries" });
      continue;
    }
    const content = JSON.stringify(values);
    let path = basePath;
    for (let suffix = 2; planned.has(path) && JSON.stringify(planned.get(path)?.values) !== content; suffix++) {
      path = numberedPath(basePath, suffix);
    }
    if (planned.has(path)) skipped.push({ name: path, reason: "Duplicate entries" });
    planned.set(path, { path, basePath, values });
  }
  return { secrets: [...planned.values()], skipped };
}
