// Loads metadata for the visible rows of a folder listing.

import { useMemo, useRef, useState } from "preact/hooks";
import { listWithInfo, nullOnStatus } from "../api";
import { useFailureNotice } from "../components/use-query";
import { formatRelativeTime, formatTimeAgo, secondsUntilDate } from "../format";
import { EXPIRES_KEY } from "./custom-metadata";
import type { KvMount } from "./kv";
import { isDeleted, type SeenSecret, type Version } from "./secrets-api";

/** The number of secrets whose metadata one request fetches. */
const PAGE_SIZE = 100;

interface SecretMetadata {
  current_version?: number;
  versions?: Record<string, Version>;
  updated_time?: string;
  custom_metadata?: Record<string, string> | null;
}

interface Summary {
  text: string;
  deleted: boolean;
  /** Missing without metadata. */
  seen?: SeenSecret;
}

type MetadataByName = Record<string, SecretMetadata>;

/** Secrets that expire within this time show their expiry. */
const EXPIRY_WARNING_SECONDS = 30 * 86_400;

const isLatestDeleted = ({ current_version: newest = 0, versions }: SecretMetadata): boolean =>
  isDeleted(versions?.[newest]);

/** Return a secret's expiry if it is near, or else when it last changed. Empty without metadata. */
function summarize({ current_version: version, updated_time: time, custom_metadata: notes }: SecretMetadata): string {
  const expires = notes?.[EXPIRES_KEY] ?? "";
  const secondsLeft = secondsUntilDate(expires);
  if (secondsLeft < EXPIRY_WARNING_SECONDS)
    return secondsLeft >= 0 ? `Expires ${formatRelativeTime(expires)}` : "Expired";
  return version && time ? `Changed ${formatTimeAgo(time)}, version ${version}` : "";
}

/**
 * Return two functions. The first gives a secret's one-line summary (empty until loaded, or if denied) and whether it
 * is deleted. The second loads the metadata for the given names. `names` is the whole folder in the server's order.
 */
export function useSecretSummaries(
  kv: KvMount,
  folder: string,
  names: readonly string[],
): [(name: string) => Summary, (visibleNames: readonly string[]) => void] {
  const [metadataByName, setMetadataByName] = useState<MetadataByName>({});
  const indexByName = useMemo(() => new Map(names.map((name, index) => [name, index])), [names]);
  const requested = useRef<{ indexByName: typeof indexByName; pages: Set<number> }>({ indexByName, pages: new Set() });
  const [failed, setFailed] = useState<{ error: Error; queries: string[] } | null>(null);
  const fetchPage = (query: string): void => {
    const request = listWithInfo<SecretMetadata>(kv.encodedApiPath("detailed-metadata", folder), query);
    nullOnStatus(request, 400, 403).then(
      (result) => setMetadataByName((previous) => ({ ...previous, ...result?.key_info })),
      // Without its summary, a deleted or expired secret looks like any other.
      (error: Error) => setFailed((earlier) => ({ error, queries: [...(earlier?.queries ?? []), query] })),
    );
  };
  useFailureNotice(failed?.error, () => {
    setFailed(null);
    failed?.queries.forEach(fetchPage);
  });
  const load = (visibleNames: readonly string[]): void => {
    if (!kv.versioned) return;
    if (requested.current.indexByName !== indexByName) requested.current = { indexByName, pages: new Set() };
    for (const page of new Set(visibleNames.map((name) => Math.floor((indexByName.get(name) ?? 0) / PAGE_SIZE)))) {
      if (requested.current.pages.has(page)) continue;
      requested.current.pages.add(page);
      const afterParam = page ? `&after=${encodeURIComponent(names[page * PAGE_SIZE - 1] ?? "")}` : "";
      const query = `list=true&limit=${PAGE_SIZE}${afterParam}`;
      fetchPage(query);
    }
  };
  const summaryOf = (name: string): Summary => {
    const result = metadataByName[name] ?? {};
    const { versions, current_version: latestVersion = 0 } = result;
    const seen = versions && { data: null, latestVersion, versions };
    return { text: summarize(result), deleted: isLatestDeleted(result), seen };
  };
  return [summaryOf, load];
}
