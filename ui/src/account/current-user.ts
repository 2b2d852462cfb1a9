import { get } from "../api";
import { listMounts } from "../engines/mounts";
import type { UserpassAccount } from "../identity/userpass";
import { fetchTokenScope } from "../namespaces";

interface TokenLookup {
  display_name: string;
  path: string;
  meta: { username?: string } | null;
}

export interface CurrentUser {
  /** The name to display. */
  name: string;
  /** The userpass account. Null for other auth methods, or if the account is in another namespace. */
  login: UserpassAccount | null;
  /** Whether the credentials are managed elsewhere, such as in LDAP or another namespace. False for token logins. */
  isExternal: boolean;
}

/** Look up the current token to find the user's name and how they logged in. */
export async function fetchCurrentUser(): Promise<CurrentUser> {
  const { display_name, path, meta } = await get<TokenLookup>("auth/token/lookup-self");
  const [, mount = "", nameInPath = ""] = /^auth\/(.+\/)login\/([^/]+)$/.exec(path) ?? [];
  const isLocalUserpass =
    mount &&
    !(await fetchTokenScope()).prefix &&
    (await listMounts("auth", "userpass")).some((authMount) => authMount.path === mount);
  const name = meta?.username ?? nameInPath; // the name in the path may have uppercase letters
  return {
    name: meta?.username ?? display_name,
    login: isLocalUserpass ? { mount, name } : null,
    isExternal: !isLocalUserpass && !path.startsWith("auth/token/"),
  };
}
