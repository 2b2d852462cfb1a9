// Describes a policy rule in a sentence.

import type { KvMount } from "../secrets/kv";
import { findKvV2Mount, suggestKvV2Path } from "./kv-v2-path";
import type { PolicyRule } from "./policy-parser";

/** All capabilities, with what they allow. */
export const CAPABILITIES = [
  ["read", "read"],
  ["list", "list folders"],
  ["create", "create new data"],
  ["update", "change existing data, and run most other operations"],
  ["patch", "partially update data"],
  ["delete", "delete"],
  ["scan", "list folders recursively"],
  ["subscribe", "receive events (also requires list)"],
  ["sudo", "use root-protected paths (in addition to other capabilities)"],
  ["deny", "block all access, even if other policies allow it"],
] as const;

type Verbs = Record<string, string>;

const DEFAULT_VERBS: Verbs = {
  read: "read",
  list: "list",
  scan: "scan",
  create: "create",
  update: "update",
  patch: "patch",
  delete: "delete",
  subscribe: "receive events about",
};

/** What each capability allows under each KV v2 path prefix. Capabilities that are not listed have no effect there. */
const KV_V2_VERBS: Record<string, Verbs> = {
  data: { read: "read", create: "create", update: "update", patch: "update", delete: "delete" },
  metadata: {
    list: "list",
    scan: "list",
    read: "read the metadata of",
    create: "configure",
    update: "configure",
    patch: "configure",
    delete: "delete all versions of",
  },
  "detailed-metadata": { list: "list", scan: "list" },
  subkeys: { read: "read the key names of" },
  delete: { update: "delete versions of" },
  undelete: { update: "restore versions of" },
  destroy: { update: "destroy versions of" },
};

const joinWithAnd = (words: string[]): string =>
  words.length > 1 ? `${words.slice(0, -1).join(", ")} and ${words.at(-1)}` : (words[0] ?? "");

/** Describe a policy path in words, such as "everything under app/" for `app/*`. */
function describePath(path: string): string {
  if (path === "*") return "everything";
  if (path.endsWith("/*")) return `everything under ${path.slice(0, -1)}`;
  if (path.endsWith("*")) return `everything that starts with ${path.slice(0, -1)}`;
  return path.endsWith("/") ? `the folder ${path}` : path;
}

/** Return the path to display for a rule, without any KV v2 prefix, and the verbs for its capabilities there. */
function resolveTarget(path: string, kvs: KvMount[]): [path: string, verbs: Verbs] {
  const kv = findKvV2Mount(path, kvs);
  const [kind = "", ...segments] = path.slice(kv?.path.length).split("/");
  const verbs = kv && segments.length ? KV_V2_VERBS[kind] : undefined;
  return kv && verbs ? [kv.path + segments.join("/"), verbs] : [path, DEFAULT_VERBS];
}

/** Describe what a rule allows. `kvs` are the visible KV mounts, used to interpret KV v2 paths. */
export function describeRule({ path, capabilities, conditions }: PolicyRule, kvs: KvMount[]): string {
  const suggestedPath = suggestKvV2Path(
    path,
    capabilities.every((capability) => capability === "list" || capability === "scan") ? "list" : "read",
    kvs,
  );
  if (suggestedPath) return `Has no effect, because this is a KV version 2 mount. Use ${suggestedPath} instead.`;
  if (path.slice(0, -1).includes("*"))
    return `Matches only a literal * in ${path}, which is a wildcard only at the end.`;
  if (capabilities.includes("deny")) return `Denies access to ${describePath(path)}.`;
  const [target, verbs] = resolveTarget(path, kvs);
  const effective = Object.keys(verbs).filter((capability) => capabilities.includes(capability));
  const words = [...new Set(effective.map((capability) => verbs[capability] as string))];
  if (!words.length) return "Allows nothing.";
  return [
    `Can ${joinWithAnd(words)} ${describePath(target)}.`,
    capabilities.includes("sudo") ? "This includes paths that require sudo." : "",
    path.split("/").includes("+") ? "The + matches any single path segment." : "",
    path.includes("{{") ? "The template in {{ }} is filled in for each caller." : "",
    conditions.length ? `Restricted by ${joinWithAnd(conditions)}.` : "",
  ]
    .filter(Boolean)
    .join(" ");
}
