// Finds the secrets of users whose access starts deep in a mount and who cannot list the folders above.

import { hasStatus, listKeys } from "../api";
import { type AclRule, fetchAclRules, fetchCapabilities } from "../capabilities";
import type { KvMount } from "./kv";
import { searchSecrets } from "./search-api";

/** A folder (with a trailing slash) or secret that an ACL rule names. */
interface RulePath {
  /** Relative to the mount. */
  path: string;
  mayCreate: boolean;
}

/** Return the folders and secrets in a mount that the rules name, ignoring deny rules. */
export function pathsFromRules(rules: AclRule[], kv: KvMount): RulePath[] {
  const prefixes = [...new Set(["data", "metadata"].map((kind) => kv.apiPath(kind, "")))];
  return rules.flatMap(({ path, isPrefix, capabilities }) => {
    if (capabilities.includes("deny")) return [];
    const prefix = prefixes.find((candidate) => path.startsWith(candidate) || (isPrefix && candidate.startsWith(path)));
    if (prefix === undefined) return [];
    const relative = path.slice(prefix.length);
    const isData = prefix === prefixes[0];
    return [{ path: isPrefix ? folderOf(relative) : relative, mayCreate: isData && capabilities.includes("create") }];
  });
}

/**
 * Check whether there are rules for a mount's data and none grants read. Rules with wildcard segments are not reported,
 * so having no rule proves nothing.
 */
export function isWriteOnly(rules: AclRule[], kv: KvMount): boolean {
  const prefix = kv.apiPath("data", "");
  const relevant = rules.filter(
    ({ path, isPrefix }) => path.startsWith(prefix) || (isPrefix && prefix.startsWith(path)),
  );
  return relevant.length > 0 && !relevant.some(({ capabilities }) => capabilities.includes("read"));
}

/** Return the folder that contains a secret, or a folder's own path. */
export const folderOf = (path: string): string => path.replace(/[^/]*$/, "");

/** Return the distinct direct children of `folder` that lead to these paths. Folders end in a slash. */
export const childNames = (folder: string, paths: string[]): string[] => [
  ...new Set(
    paths
      .filter((path) => path.startsWith(folder) && path !== folder)
      .map((path) => path.slice(folder.length).replace(/(?<=\/).*/s, "")),
  ),
];

export interface FolderListing {
  /** Folders end in a slash. */
  names: string[];
  /** Set if listing was denied. `names` then has only what search and the ACL rules reveal. */
  listError?: Error;
}

/**
 * List a folder, adding empty subfolders in which the token may create secrets. If listing is denied, fall back to
 * search results and the paths in the token's rules.
 */
export async function listFolder(kv: KvMount, folder: string): Promise<FolderListing> {
  const [listed, rules] = await Promise.all([
    listKeys(kv.encodedApiPath("metadata", folder)).catch((error: Error) => {
      if (hasStatus(error, 403)) return error;
      throw error;
    }),
    fetchAclRules(),
  ]);
  const rulePaths = pathsFromRules(rules, kv);
  if (listed instanceof Error) {
    const searchHits = (await searchSecrets({ folder: kv.path + folder })).map(({ path }) =>
      path.slice(kv.path.length),
    );
    const navigable = rulePaths
      .filter(({ path, mayCreate }) => path.endsWith("/") || mayCreate)
      .map(({ path }) => path);
    return { names: childNames(folder, [...searchHits, ...navigable]), listError: listed };
  }
  // A newly granted folder is missing from the server's list until it contains a secret.
  const creatable = rulePaths.filter(({ mayCreate }) => mayCreate).map(({ path }) => path);
  const canCreateHere = creatable.some((path) => folder.startsWith(path));
  return { names: canCreateHere ? listed : [...new Set([...listed, ...childNames(folder, creatable)])] };
}

/** A folder in a KV mount. */
export interface KvLocation {
  kv: KvMount;
  folder: string;
}

export const formatLocation = ({ kv, folder }: KvLocation): string => (kv.path + folder).slice(0, -1);

/** Find where the token may create secrets in each mount: `folder` itself, or else its topmost writable subfolders. */
export async function findWritableLocations(kvs: KvMount[], folder = ""): Promise<KvLocation[]> {
  const probePath = ({ kv, folder }: KvLocation): string => kv.apiPath("data", `${folder}new`);
  const requested = kvs.map((kv) => ({ kv, folder }));
  const may = await fetchCapabilities(...requested.map(probePath));
  const denied = requested.filter((candidate) => !may(probePath(candidate), "create"));
  if (!denied.length) return requested;
  const rules = await fetchAclRules();
  const subfolders = denied.flatMap(({ kv }) => {
    const folders = pathsFromRules(rules, kv).flatMap((path) => (path.mayCreate ? [folderOf(path.path)] : []));
    const candidates = [...new Set(folders)].filter(
      (candidate) => candidate.startsWith(folder) && candidate !== folder,
    );
    return candidates
      .filter((candidate) => !candidates.some((other) => other !== candidate && candidate.startsWith(other)))
      .map((candidate) => ({ kv, folder: candidate }));
  });
  const mayInSubfolder = await fetchCapabilities(...subfolders.map(probePath));
  return [
    ...requested.filter((candidate) => may(probePath(candidate), "create")),
    ...subfolders.filter((candidate) => mayInSubfolder(probePath(candidate), "create")),
  ];
}
