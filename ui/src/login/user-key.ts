// Identifies the user across logins, so that one user never sees another's unsaved input or favourites.

import { get } from "../api";
import { session } from "../session";

interface Token {
  entity_id: string;
  policies: string[];
}

/**
 * Return a key made of the namespace and the entity ID, or the policies if there is no entity. "" if the lookup fails.
 */
export async function fetchUserKey(): Promise<string> {
  const token = await get<Token>("auth/token/lookup-self").catch(() => null);
  return token ? JSON.stringify([session.namespace, token.entity_id || token.policies]) : "";
}
