// Warns if generate-root or rekey can be started without a token.

import type { JSX } from "preact";
import { apiRequest, nullOnClientError } from "../api";
import { useQuery } from "../components/use-query";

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
export const unauthenticatedOperations = ({
  enable_unauthenticated_access: enabled,
  listeners,
}: Configuration): string[] =>
  Object.entries(DISABLED_BY)
    .filter(([name, setting]) => (enabled?.includes(name) ?? true) && listeners.some(({ config }) => !config[setting]))
    .map(([name]) => name);

async function fetchUnauthenticatedOperations(): Promise<string[]> {
  const response = await nullOnClientError(
    apiRequest<Configuration>("GET", "sys/config/state/sanitized", undefined, { namespace: "" }),
  );
  return response ? unauthenticatedOperations(response.data) : [];
}

/** Renders the warning, or nothing if there are no such operations or the token may not read the configuration. */
export function UnauthenticatedOperationsWarning(): JSX.Element | null {
  const operations = useQuery(fetchUnauthenticatedOperations, []).value;
  return operations?.length ? (
    <div class="problem" role="status">
      Anyone who can reach this server can start or cancel {operations.join(" and ")} without a token, and key shares
      alone complete the operation. To require a token, set <code>enable_unauthenticated_access = []</code> in the
      server's configuration.
    </div>
  ) : null;
}
