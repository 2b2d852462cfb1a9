// Searches the secrets of all mounts.

import { listWithInfo } from "../api";
import { searchForm } from "../format";

/** The server's limit for one search. */
export const MAX_SEARCH_RESULTS = 1000;
/** A lower limit for searches in secret data, because each hit adds an audit log entry. */
const MAX_DATA_SEARCH_RESULTS = 100;

export interface SearchHit {
  path: string;
  notes: Record<string, string>;
  /** Usernames and URLs, if the secret matched on them. */
  data?: Record<string, string>;
}

interface SearchQuery {
  /** Words to find in the path or custom metadata. */
  query?: string;
  folder?: string;
  /** Also search usernames and URLs in the secrets' data. */
  data?: boolean;
  /** Only secrets that expire within this many seconds, earliest first. */
}

/** Check whether a hit's path, metadata or data contains every one of the `words`, which are in `searchForm`. */
export function matchesAllWords({ path, notes, data }: SearchHit, words: string[]): boolean {
  const values = Object.entries({ ...notes, ...data }).map((entry) => entry.join("="));
  const text = searchForm([path, ...values].join("\n"));
  return words.every((word) => text.includes(word));
}

/** Move hits whose name equals `text` to the front, since Enter opens the first hit. */
export function exactMatchesFirst(hits: SearchHit[], text: string): SearchHit[] {
  const isExactMatch = ({ path }: SearchHit): boolean => searchForm(path).endsWith(`/${text}`);
  return [...hits.filter(isExactMatch), ...hits.filter((hit) => !isExactMatch(hit))];
}

/** Check whether a search has reached its limit, so that more secrets may match. */
export const isAtLimit = (hits: SearchHit[], data = false): boolean =>
  hits.length >= (data ? MAX_DATA_SEARCH_RESULTS : MAX_SEARCH_RESULTS);

/**
 * Check whether the hits for `previousWords` include all hits for `newWords`: they were not truncated, and the new
 * query only narrows the old one. In a `data` search, a hit without data must also still match by name or metadata.
 */
export const canReuseResults = (
  hits: SearchHit[],
  previousWords: string[],
  newWords: string[],
  data = false,
): boolean =>
  !isAtLimit(hits, data) &&
  previousWords.every((word) => newWords.some((newWord) => newWord.includes(word))) &&
  (!data || hits.every((hit) => hit.data || matchesAllWords(hit, newWords)));

/** Search the secrets of all mounts through `sys/search`. The results are truncated at the limit. */
export async function searchSecrets(query: SearchQuery): Promise<SearchHit[]> {
  const parameters = new URLSearchParams({ limit: String(query.data ? MAX_DATA_SEARCH_RESULTS : MAX_SEARCH_RESULTS) });
  for (const [name, value] of Object.entries(query)) parameters.set(name, String(value));
  const response = await listWithInfo<{ custom_metadata?: SearchHit["notes"]; data?: SearchHit["data"] }>(
    "sys/search",
    parameters.toString(),
  );
  return response.keys.map((path) => {
    const { custom_metadata: notes = {}, data } = response.key_info?.[path] ?? {};
    return { path, notes, data };
  });
}
