// Grants: who may use which secret or folder. The server stores and enforces them, see sys/grants.

import { ALL_WARNINGS, apiRequest, type Data, get, listKeys, nullIfDenied, patch, post } from "../api";
import { requireUnchanged } from "../components/unchanged";
import type { KvMount } from "../secrets/kv";

export const GRANT_LEVELS = [
  ["reader", "read-only"],
  ["editor", "read-write"],
  ["writer", "write-only"],
] as const;

export type GrantLevel = (typeof GRANT_LEVELS)[number][0];

export const LEVEL_HINTS: Record<GrantLevel, string> = {
  reader: "Can read all versions, but cannot make changes.",
  editor: "Can read, add, edit, rename and permanently delete secrets.",
  writer: "Can add and overwrite secrets, but cannot read or list them.",
};

/** Levels by literal path, which starts with the mount. The path of a folder ends in a slash. */
export type GrantsByPath = Record<string, GrantLevel>;

/** A grant with the entity or group that has it. */
export interface GrantWithHolder {
  kind: "entity" | "group";
  id: string;
  name: string;
  path: string;
  level: GrantLevel;
}

/** Check whether a mount-relative path names a secret rather than a folder. */
export const isSecretPath = (path: string): boolean => path !== "" && !path.endsWith("/");

export const describeLevel = (level: GrantLevel): string => GRANT_LEVELS.find(([name]) => name === level)?.[1] ?? level;

/** Convert what a user typed to a path within the mount. It means a folder, unless a secret has this name. */
export async function resolveGrantPath(kv: KvMount, input: string): Promise<string> {
  const segments = input
    .split("/")
    .map((segment) => segment.trim())
    .filter(Boolean);
  const last = segments.pop();
  if (last === undefined) return "";
  const folder = segments.map((segment) => `${segment}/`).join("");
  const siblings = (await nullIfDenied(listKeys(kv.encodedApiPath("metadata", folder)))) ?? [];
  return folder + last + (siblings.includes(last) && !/\/\s*$/.test(input) ? "" : "/");
}

/** Return a route of sys/grants. Here and below, `holder` is a path such as identity/entity/id/ID. */
const grantsPath = (holder: string, action = ""): string => holder.replace(/^identity\//, `sys/grants/${action}`);

export const fetchHolderGrants = async (holder: string): Promise<GrantsByPath> =>
  (await get<{ grants: GrantsByPath }>(grantsPath(holder))).grants;

/** Return the grants that apply to a secret or folder, or to something in it. */
export const fetchGrantsForPath = async (path: string): Promise<GrantWithHolder[]> =>
  (await get<{ grants: GrantWithHolder[] }>(`sys/grants?${new URLSearchParams({ path })}`)).grants;

/** Send a change as a dry run, and return the server's warnings about its effect. */
const preview = async (method: string, path: string, body: Data): Promise<string[]> =>
  (await apiRequest(method, path, { ...body, dry_run: true }, { hiddenWarnings: ALL_WARNINGS })).warnings;

export const setGrant = (holder: string, path: string, level: GrantLevel): Promise<unknown> =>
  patch(grantsPath(holder), { grants: { [path]: level } });

/** Remove a grant, unless it no longer has the level that the page shows. */
export async function removeGrant(holder: string, path: string, shown: GrantLevel): Promise<void> {
  const grants = await nullIfDenied(fetchHolderGrants(holder));
  if (grants) await requireUnchanged(shown, Promise.resolve(grants[path]));
  await patch(grantsPath(holder), { grants: { [path]: null } });
}

export const previewGrantRemoval = (holder: string, path: string): Promise<string[]> =>
  preview("PATCH", grantsPath(holder), { grants: { [path]: null } });

/** Return the warnings about what `setGrant` would do. */
export async function previewGrant(holder: string, path: string, level: GrantLevel): Promise<string[]> {
  const [grants, warnings] = await Promise.all([
    nullIfDenied(fetchHolderGrants(holder)),
    preview("PATCH", grantsPath(holder), { grants: { [path]: level } }),
  ]);
  const current = grants?.[path] ?? level;
  return current === level ? warnings : [`This replaces the grant of ${describeLevel(current)} access.`, ...warnings];
}

/** Remove a policy, given in lowercase, from an entity or group. The policy itself is kept. */
export async function detachPolicy(holder: string, policy: string): Promise<void> {
  const attached = (await get<{ policies: string[] | null }>(holder)).policies ?? [];
  await post(holder, { policies: attached.filter((name) => name.toLowerCase() !== policy) });
}
