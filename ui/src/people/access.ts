// Grants: who may use which secret or folder. The server stores and enforces them, see sys/grants.

import { ask, get, list, orNothing, post } from "../api";
import type { Kv } from "../secrets/kv";

export const LEVELS = [
  ["reader", "read"],
  ["editor", "read and change"],
  ["writer", "only write"],
] as const;

export type Level = (typeof LEVELS)[number][0];

export const LEVEL_HINTS: Record<Level, string> = {
  reader: "They can read all versions, and change nothing.",
  editor: "They can also add, rename and permanently delete secrets.",
  writer: "They can add and overwrite secrets, but neither read nor list them.",
};

/** Levels by literal path, which starts with the mount. The path of a folder ends in a slash. */
export type Levels = Record<string, Level>;

/** A grant with the entity or group that has it. */
export interface HeldGrant {
  kind: "entity" | "group";
  id: string;
  name: string;
  path: string;
  level: Level;
}

/** A policy that the UI of an earlier release generated. With flags, it does not do what ``path`` and ``level`` say. */
export interface GeneratedPolicy {
  path: string;
  level: Level;
  flags: string[];
}

/** Whether a path within a mount is that of a secret. */
export const isSecret = (path: string): boolean => path !== "" && !path.endsWith("/");

export const levelText = (level: Level): string => LEVELS.find(([each]) => each === level)?.[1] ?? level;

/** Convert what a user typed to a path within the mount. It means a folder, unless a secret has this name. */
export async function toPath(kv: Kv, typed: string): Promise<string> {
  const names = typed
    .split("/")
    .map((each) => each.trim())
    .filter(Boolean);
  const last = names.pop();
  if (last === undefined) return "";
  const folder = names.map((each) => `${each}/`).join("");
  const known = (await orNothing(list(kv.at("metadata", folder)))) ?? [];
  return folder + last + (known.includes(last) && !/\/\s*$/.test(typed) ? "" : "/");
}

/** Return a route of sys/grants. Here and below, ``holder`` is a path such as identity/entity/id/ID. */
const route = (holder: string, action = ""): string => holder.replace(/^identity\//, `sys/grants/${action}`);

export const grantsOf = async (holder: string): Promise<Levels> =>
  (await get<{ grants: Levels }>(route(holder))).grants;

/** Return the grants that apply to a secret or folder, or to something in it. */
export const grantsFor = async (path: string): Promise<HeldGrant[]> =>
  (await get<{ grants: HeldGrant[] }>(`sys/grants?${new URLSearchParams({ path })}`)).grants;

/** Set the level for a path, or remove its grant with null. Returns the server's warnings about the effect. */
export const setGrant = async (holder: string, path: string, level: Level | null, dryRun = false): Promise<string[]> =>
  (await ask("PATCH", route(holder), { grants: { [path]: level }, dry_run: dryRun })).warnings;

export const generatedPolicies = async (holder: string): Promise<Record<string, GeneratedPolicy>> =>
  (await get<{ policies: Record<string, GeneratedPolicy> }>(route(holder, "generated-policies/"))).policies;

/** Replace the generated policies that have no flags with grants. Returns the server's warnings. */
export const convertPolicies = async (holder: string, dryRun = false): Promise<string[]> =>
  (await ask("POST", route(holder, "convert/"), { dry_run: dryRun })).warnings;

export async function detachPolicy(holder: string, policy: string): Promise<void> {
  const attached = (await get<{ policies: string[] | null }>(holder)).policies ?? [];
  await post(holder, { policies: attached.filter((name) => name.toLowerCase() !== policy) });
}
