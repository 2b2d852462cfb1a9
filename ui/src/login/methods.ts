// The auth methods that the login page supports.

import { apiRequest, hasStatus } from "../api";

export const PASSWORD_METHOD_TYPES = ["userpass", "ldap", "radius", "okta"];
export const OIDC_METHOD_TYPES = ["oidc", "jwt"];

/** An option on the login page. `path` is the mount path, or empty if the user has to enter it. */
export interface AuthMethod {
  type: string;
  path: string;
  title: string;
  /** Whether the login page redirects to this OIDC mount's provider instead of showing its form. */
  autoRedirect?: boolean;
}

const FALLBACK_METHODS: AuthMethod[] = [
  { type: "token", path: "token", title: "Token" },
  ...["userpass", "ldap", "oidc", "radius", "okta"].map((type) => ({ type, path: "", title: `Other ${type} method` })),
];

const LAST_METHOD_KEY = "caveau-method";

/** Return the method that the URL's `with` parameter names, by its mount path or else its type, as in Vault's UI. */
export function requestedMethod(methods: AuthMethod[]): AuthMethod | undefined {
  const name = new URLSearchParams(location.search).get("with")?.replace(/\/+$/, "");
  if (!name) return undefined;
  return methods.find(({ path }) => path === name) ?? methods.find(({ type }) => type === name);
}

/** Check whether a method is a known OIDC mount, for which one click starts the login. */
export const isProvider = ({ type, path }: AuthMethod): boolean => Boolean(path) && OIDC_METHOD_TYPES.includes(type);

/**
 * Return the method that the URL names, or else the one last used in this browser, or else the first. Providers always
 * have a button, so a known password mount takes precedence over them. `requiresEntity` excludes the token method.
 */
export function defaultMethod(methods: AuthMethod[], requiresEntity: boolean): AuthMethod {
  const eligible = methods.filter(({ type }) => !requiresEntity || type !== "token");
  return (
    requestedMethod(eligible) ??
    eligible.find((method) => !isProvider(method) && methodKey(method) === localStorage.getItem(LAST_METHOD_KEY)) ??
    eligible.find(({ type, path }) => path && PASSWORD_METHOD_TYPES.includes(type)) ??
    (eligible[0] as AuthMethod)
  );
}

export const methodKey = ({ type, path }: Pick<AuthMethod, "type" | "path">): string => `${type} ${path}`;

export const rememberMethod = (method: Pick<AuthMethod, "type" | "path">): void =>
  localStorage.setItem(LAST_METHOD_KEY, methodKey(method));

type AuthMounts = Record<string, { type: string; description: string; options?: Record<string, string> | null }>;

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
  const listed: AuthMethod[] = Object.entries(auth)
    .filter(([, mount]) => [...PASSWORD_METHOD_TYPES, ...OIDC_METHOD_TYPES].includes(mount.type))
    .map(([path, { type, description, options }]) => ({
      type,
      path: path.slice(0, -1),
      title: description || path.slice(0, -1),
      autoRedirect: OIDC_METHOD_TYPES.includes(type) && options?.auto_redirect === "true",
    }));
  // Also offer the last used mount, even if it is not listed publicly.
  const [type = "", path = ""] = (localStorage.getItem(LAST_METHOD_KEY) ?? "").split(" ", 2);
  if (path && PASSWORD_METHOD_TYPES.includes(type) && !listed.some((mount) => mount.path === path)) {
    listed.push({ type, path, title: path });
  }
  return [...listed, ...FALLBACK_METHODS];
}
