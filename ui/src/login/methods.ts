// The auth methods that the login page supports.

import { apiRequest, hasStatus } from "../api";

export const PASSWORD_METHOD_TYPES = ["userpass", "ldap", "radius", "okta"];
export const OIDC_METHOD_TYPES = ["oidc", "jwt"];

/** An option on the login page. `path` is the mount path, or empty if the user has to enter it. */
export interface AuthMethod {
  type: string;
  path: string;
  title: string;
}

const FALLBACK_METHODS: AuthMethod[] = [
  { type: "token", path: "token", title: "Token" },
  ...["userpass", "ldap", "oidc", "radius", "okta"].map((type) => ({ type, path: "", title: `Other ${type} method` })),
];

const LAST_METHOD_KEY = "caveau-method";

/** Return the method last used in this browser, or else the first. `requiresEntity` excludes the token method. */
export function defaultMethod(methods: AuthMethod[], requiresEntity: boolean): AuthMethod {
  const eligible = methods.filter(({ type }) => !requiresEntity || type !== "token");
  return (
    eligible.find((method) => methodKey(method) === localStorage.getItem(LAST_METHOD_KEY)) ??
    (eligible[0] as AuthMethod)
  );
}

export const methodKey = ({ type, path }: Pick<AuthMethod, "type" | "path">): string => `${type} ${path}`;

export const rememberMethod = (method: Pick<AuthMethod, "type" | "path">): void =>
  localStorage.setItem(LAST_METHOD_KEY, methodKey(method));

type AuthMounts = Record<string, { type: string; description: string }>;

/** Fetch the auth mounts that a namespace lists to unauthenticated clients. */
async function fetchListedAuthMounts(namespace: string): Promise<AuthMounts> {
  try {
    const options = { token: "", namespace };
    return (await apiRequest<{ auth: AuthMounts }>("GET", "sys/internal/ui/mounts", undefined, options)).data.auth;
  } catch (error) {
    if (hasStatus(error, 404)) return {}; // unknown namespace; the login itself will report that
    throw error;
  }
}

/** List the login options of a namespace: mounts visible without a token, the last used mount, then generic options. */
export async function listAuthMethods(namespace: string): Promise<AuthMethod[]> {
  const auth = await fetchListedAuthMounts(namespace);
  const listed = Object.entries(auth)
    .filter(([, mount]) => [...PASSWORD_METHOD_TYPES, ...OIDC_METHOD_TYPES].includes(mount.type))
    .map(([path, { type, description }]) => ({
      type,
      path: path.slice(0, -1),
      title: description || path.slice(0, -1),
    }));
  // Also offer the last used mount, even if it is not listed publicly.
  const [type = "", path = ""] = (localStorage.getItem(LAST_METHOD_KEY) ?? "").split(" ", 2);
  if (path && PASSWORD_METHOD_TYPES.includes(type) && !listed.some((mount) => mount.path === path)) {
    listed.push({ type, path, title: path });
  }
  return [...listed, ...FALLBACK_METHODS];
}
