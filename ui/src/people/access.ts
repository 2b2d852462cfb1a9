// Policies for what a person may see, so that nobody has to write them for the usual cases.

import { get, list, orNothing, post } from "../api";
import type { Kv } from "../secrets/kv";

export const LEVELS = [
  ["reader", "read"],
  ["editor", "read and change"],
  ["writer", "only write"],
] as const;

export type Level = (typeof LEVELS)[number][0];

/** What somebody may see. Rights for a folder take precedence over those for the mount, and those for a secret over both. */
export interface Grant {
  kv: Kv;
  /** In the mount. Empty for all of it; that of a folder ends in a slash, and that of a secret does not. */
  path: string;
  level: Level;
}

/** Whether the path of a grant is that of a secret. */
export const isSecret = (path: string): boolean => path !== "" && !path.endsWith("/");

const READ = ["read", "list"];
/** A letter box: nobody sees there what others, or they themselves, have stored. */
const ONLY_WRITE = ["create", "update"];
const WRITE = ["create", "read", "update", "patch", "delete", "list"];

/** A rule as text. ``path`` has no quotation marks. */
export const rule = (path: string, capabilities: string[], more = ""): string =>
  `path "${path}" {\n  capabilities = [${capabilities.map((each) => `"${each}"`).join(", ")}]\n${more}}\n`;

/** Other settings of a secret could destroy its versions. */
const ONLY_NOTES = '  allowed_parameters = {\n    "custom_metadata" = []\n  }\n';

/** Only what the person may open is in lists of the folders above. */
const ONLY_OWN = '  list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"\n';

/** The folders that contain a folder or a secret, from the top: "a/b/" is in "" and "a/". */
const above = (path: string): string[] => {
  const names = path.split("/").filter(Boolean);
  return names.map((_, depth) =>
    names
      .slice(0, depth)
      .map((each) => `${each}/`)
      .join(""),
  );
};

/** The rules for one secret, or all of a mount or folder. Only administrators may destroy versions for good. */
export function rules({ kv, path, level }: Grant): string {
  const whole = isSecret(path) ? path : `${path}*`;
  const at = (kind: string, name = whole): string => kv.full(kind, name);
  if (level === "writer") return rule(at("data"), ONLY_WRITE);
  const all = level === "editor" ? WRITE : READ;
  const lists = above(path).map((each) => rule(at("metadata", each), ["list"], ONLY_OWN));
  if (!kv.versioned) return [rule(at("data"), all), ...lists].join("");
  const restoring = ["delete", "undelete"].map((kind) => rule(at(kind), ["update"]));
  return [
    rule(at("data"), all),
    level === "editor" ? rule(at("metadata"), [...READ, "update"], ONLY_NOTES) : rule(at("metadata"), READ),
    rule(at("detailed-metadata"), READ),
    ...(level === "editor" ? restoring : []),
    ...lists,
  ].join("");
}

/** What a policy grants, if this page has written it. */
export function grantIn(text: string, kvs: Kv[]): Grant | null {
  const [, path = ""] = /^path "(.*?)\*?" \{/.exec(text) ?? [];
  for (const kv of kvs) {
    const top = kv.full("data", "");
    if (!path.startsWith(top)) continue;
    for (const [level] of LEVELS) {
      const grant = { kv, path: path.slice(top.length), level };
      if (rules(grant) === text) return grant;
    }
  }
  return null;
}

/** The path of a grant, from what people type. It means a folder, unless there is a secret with this name. */
export async function toPath(kv: Kv, typed: string): Promise<string> {
  const names = typed
    .split("/")
    .map((each) => each.trim())
    .filter(Boolean);
  if (names.some((each) => /[*+"\\{}]|^\.{1,2}$/.test(each)))
    throw new Error('No name of a folder or secret may contain * + { } " or \\.');
  const last = names.pop();
  if (last === undefined) return "";
  const folder = names.map((each) => `${each}/`).join("");
  const known = (await orNothing(list(kv.at("metadata", folder)))) ?? [];
  return folder + last + (known.includes(last) && !/\/\s*$/.test(typed) ? "" : "/");
}

/** The name of a policy with these rights. It is created if there is none yet. */
export const policyFor = (grant: Grant): Promise<string> =>
  policyWith(`${slug(`${grant.kv.path}${grant.path}/`)}${grant.level}`, rules(grant));

/** The rights of an entity or a group that this page has written, by their policies. */
export async function grants(policies: string[], kvs: Kv[]): Promise<Map<string, Grant>> {
  const read = async (name: string): Promise<[string, Grant | null]> => {
    const found = await orNothing(get<{ policy: string }>(`sys/policies/acl/${encodeURIComponent(name)}`));
    return [name, grantIn(found?.policy ?? "", kvs)];
  };
  const all = await Promise.all(policies.map(read));
  return new Map(all.filter((each): each is [string, Grant] => each[1] !== null));
}

/** Let somebody see a mount or folder. ``path``: of the entity or group. Replaces what they could do there. */
export async function give(path: string, grant: Grant, kvs: Kv[]): Promise<void> {
  const name = await policyFor(grant);
  const now = (await get<{ policies: string[] | null }>(path)).policies ?? [];
  const before = await grants(now, kvs);
  const same = (each: string): boolean => {
    const other = before.get(each);
    return other?.kv.path === grant.kv.path && other.path === grant.path;
  };
  await post(path, { policies: [...now.filter((each) => each !== name && !same(each)), name] });
}

export async function take(path: string, policy: string): Promise<void> {
  const now = (await get<{ policies: string[] | null }>(path)).policies ?? [];
  await post(path, { policies: now.filter((each) => each !== policy) });
}

/** A path as the start of a policy's name. It ends in a hyphen, as the path does in a slash. */
const slug = (path: string): string => path.replace(/\W+/g, "-").toLowerCase();

/** The name of a policy with this text, which is ``name`` unless another one is called that. */
async function policyWith(name: string, text: string): Promise<string> {
  for (let number = 1; ; number++) {
    const tried = number > 1 ? `${name}-${number}` : name;
    const path = `sys/policies/acl/${tried}`;
    const found = await orNothing(get<{ policy: string }>(path));
    if (found?.policy === text) return tried;
    if (!found) {
      await post(path, { policy: text, cas: -1 }); // it must not exist, even if the token cannot see it
      return tried;
    }
  }
}
