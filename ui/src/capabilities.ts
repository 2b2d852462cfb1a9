// Capability checks, so that the UI offers only actions that the token is allowed to perform.

import { ALL_WARNINGS, apiRequest, hasStatus, nullIfDenied } from "./api";
import { fetchTokenScope } from "./namespaces";
import { markPageOutdated } from "./refresh";
import { hasUnsavedInput } from "./router";

/** Returns whether the token has all of the given capabilities on a path. */
export type CapabilityCheck = (path: string, ...required: string[]) => boolean;

/** Fetch the token's capabilities on `paths` in one request, and return a function that checks them. */
export async function fetchCapabilities(...paths: string[]): Promise<CapabilityCheck> {
  if (!paths.length) return () => false;
  const { namespace, prefix } = await fetchTokenScope();
  let capabilitiesByPath: Record<string, string[]>;
  try {
    const body = { paths: paths.map((path) => prefix + path) };
    capabilitiesByPath = (
      await apiRequest<typeof capabilitiesByPath>("POST", "sys/capabilities-self", body, {
        namespace,
        hiddenWarnings: ALL_WARNINGS,
      })
    ).data;
  } catch (error) {
    if (hasStatus(error, 403)) return () => true; // cannot check: offer everything and let the server decide
    throw error;
  }
  return (path, ...required) => {
    const granted = capabilitiesByPath[prefix + path] ?? [];
    return granted.includes("root") || required.every((capability) => granted.includes(capability));
  };
}

/**
 * A rule of the token's policies. `isPrefix` is true for a glob rule, which matches all paths that start with `path`.
 */
export interface AclRule {
  path: string;
  isPrefix: boolean;
  capabilities: string[];
}

type RulesByPath = Record<string, { capabilities: string[] }>;

/**
 * Fetch the token's resultant ACL, with paths relative to the current namespace. Root tokens have no rules. Use the
 * rules only to discover paths; `fetchCapabilities` gives the authoritative result.
 */
export async function fetchAclRules(): Promise<AclRule[]> {
  const { namespace, prefix } = await fetchTokenScope();
  const path = "sys/internal/ui/resultant-acl";
  const response = await nullIfDenied(
    apiRequest<{ exact_paths?: RulesByPath; glob_paths?: RulesByPath }>("GET", path, undefined, { namespace }),
  );
  const toRules = (rules: RulesByPath = {}, isPrefix: boolean): AclRule[] =>
    Object.entries(rules).flatMap(([path, { capabilities }]) =>
      path.startsWith(prefix) || (isPrefix && prefix.startsWith(path))
        ? [{ path: path.slice(prefix.length), isPrefix, capabilities }]
        : [],
    );
  return [...toRules(response?.data.exact_paths, false), ...toRules(response?.data.glob_paths, true)];
}

/** Make all queries reload because the user's permissions changed. Skipped while there is unsaved input. */
export const notifyPermissionsChanged = (): void =>
  queueMicrotask(() => {
    if (!hasUnsavedInput()) markPageOutdated();
  });

/** After a 403, permissions were withdrawn. Without a response, the action may have succeeded. */
export const outdatesPage = (error: unknown): boolean => hasStatus(error, 0, 403);

/** Reload all queries if an action's error means that the page may be outdated. */
export function reloadIfOutdated(error: unknown): void {
  if (outdatesPage(error)) notifyPermissionsChanged();
}
