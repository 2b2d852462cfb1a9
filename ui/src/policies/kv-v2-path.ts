// Detects the most common policy mistake: omitting `data/` or `metadata/` from a KV v2 path.

import type { KvMount } from "../secrets/kv";

const KV_V2_PREFIX = /^(data|metadata|detailed-metadata|delete|undelete|destroy|subkeys|config|deleted|restore)(\/|$)/;
/** A wildcard in the first segment, which may match one of those prefixes. */
const WILDCARD_PREFIX = /^([^/]*\*$|\+(\/|$))/;

/** Return the mount that contains `path` if it is KV v2. */
export const findKvV2Mount = (path: string, kvs: KvMount[]): KvMount | undefined => {
  const mounts = kvs.filter((kv) => path.startsWith(kv.path));
  const kv = mounts.sort((a, b) => b.path.length - a.path.length)[0];
  return kv?.versioned ? kv : undefined;
};

/** Return `path` with its missing KV v2 prefix inserted, or null if it needs no correction. */
export function suggestKvV2Path(path: string, operation: string, kvs: KvMount[]): string | null {
  const kv = findKvV2Mount(path, kvs);
  const name = kv ? path.slice(kv.path.length) : "";
  if (!kv || !name || KV_V2_PREFIX.test(name) || WILDCARD_PREFIX.test(name)) return null;
  return kv.apiPath(operation === "list" || operation === "scan" ? "metadata" : "data", name);
}
