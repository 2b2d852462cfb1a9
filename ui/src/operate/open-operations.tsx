// Warns if generate-root or rekey can be started without a token.

import type { JSX } from "preact";
import { ask, orNothing } from "../api";
import { useLoaded } from "../parts/loaded";

interface Listener {
  disable_unauthed_generate_root_endpoints?: boolean;
  disable_unauthed_rekey_endpoints?: boolean;
}

export interface Configuration {
  enable_unauthenticated_access: string[] | null;
  listeners: { config: Listener }[];
}

const DISABLED_BY: Record<string, keyof Listener> = {
  "generate-root": "disable_unauthed_generate_root_endpoints",
  rekey: "disable_unauthed_rekey_endpoints",
};

/** Returns the operations that a listener serves without a token. */
export const openOperations = ({ enable_unauthenticated_access: enabled, listeners }: Configuration): string[] =>
  Object.entries(DISABLED_BY)
    .filter(([name, setting]) => (enabled?.includes(name) ?? true) && listeners.some(({ config }) => !config[setting]))
    .map(([name]) => name);

async function find(): Promise<string[]> {
  const found = await orNothing(ask<Configuration>("GET", "sys/config/state/sanitized", undefined, { namespace: "" }));
  return found ? openOperations(found.data) : [];
}

/** Shows nothing to users who may not read the server's configuration. */
export function OpenOperations(): JSX.Element | null {
  const open = useLoaded(find, []).value;
  return open?.length ? (
    <div class="problem" role="status">
      Anyone who can reach this server can start or cancel {open.join(" and ")} without a token, and key shares alone
      complete the operation. To require a token, set <code>enable_unauthenticated_access = []</code> in the server's
      configuration.
    </div>
  ) : null;
}
