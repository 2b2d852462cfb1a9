// Gives users, groups and machines access to one role of a secrets engine.
//
// Grants cover only KV secrets, so this is a policy with a single rule.

import { encodePath, get, hasStatus, post } from "../api";
import { detachPolicy } from "../identity/grants-api";
import { quoteHcl } from "../quoting";
import type { Changes } from "./changes";

export interface RoleRule {
  /** The literal path at which the role is used, such as database/creds/shop-read. */
  path: string;
  capability: "read" | "update";
}

/** Return a policy that allows exactly this rule. Throws if the path would be a pattern, because those have no escapes. */
export function rolePolicy({ path, capability }: RoleRule): string {
  if (/[*+]|\{\{/.test(path)) {
    throw new Error(`A policy cannot name ${path} exactly. Move the secrets engine to a path without *, + and {{.`);
  }
  return `path ${quoteHcl(path)} {\n  capabilities = ["${capability}"]\n}\n`;
}

/** Create the policy for a rule, unless exactly this policy already exists. */
export async function ensureRolePolicy(changes: Changes, name: string, rule: RoleRule): Promise<void> {
  const [path, policy] = [encodePath(`sys/policies/acl/${name}`), rolePolicy(rule)];
  const existing = await get<{ policy: string }>(path).catch((error: unknown) => {
    if (!hasStatus(error, 404)) throw error;
  });
  if (existing?.policy !== policy) await changes.create(`the policy ${name}`, path, { policy });
}

/** Add a policy to the entity or group at the API path `holder`, and keep its other policies. */
export async function attachPolicy(changes: Changes, holder: string, policy: string): Promise<void> {
  const { name, policies } = await get<{ name: string; policies: string[] | null }>(holder);
  if (policies?.includes(policy)) return;
  await changes.make(
    `the policy ${policy} of ${name}`,
    () => post(holder, { policies: [...(policies ?? []), policy] }),
    () => detachPolicy(holder, policy),
  );
}
