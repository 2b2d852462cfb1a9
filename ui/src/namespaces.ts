// The namespaces that a token can use: its own, and the descendants that its policies cover.

import { apiRequest, get, nullIfDenied } from "./api";
import { session } from "./session";

const trimTrailingSlash = (path: string): string => path.replace(/\/$/, "");

/** The token's own namespace, and the prefix that its policy paths need to address the current namespace. */
export interface TokenScope {
  namespace: string;
  prefix: string;
}

/** Compute the scope of a token. `prefix` is empty unless the current namespace is a descendant of the token's. */
export function tokenScope(tokenNamespace: string, currentNamespace: string): TokenScope {
  const [namespace, current] = [trimTrailingSlash(tokenNamespace), trimTrailingSlash(currentNamespace)];
  const relative =
    namespace && current.startsWith(`${namespace}/`) ? current.slice(namespace.length + 1) : namespace ? "" : current;
  return { namespace, prefix: relative && `${relative}/` };
}

let cachedLookup: { token: string; path: Promise<string> } | null = null;

/** Return the scope of the session's token. The token lookup is cached. */
export async function fetchTokenScope(): Promise<TokenScope> {
  const { token, namespace } = session;
  if (!namespace) return { namespace, prefix: "" };
  if (cachedLookup?.token !== token) {
    const lookup = nullIfDenied(get<{ namespace_path?: string }>("auth/token/lookup-self"));
    cachedLookup = { token, path: lookup.then((response) => (response ? (response.namespace_path ?? "") : namespace)) };
    cachedLookup.path.catch(() => (cachedLookup = null));
  }
  return tokenScope(await cachedLookup.path, namespace);
}

/** List the token's namespace and its accessible descendants, without trailing slashes. The root namespace is "". */
export async function listNamespaces(): Promise<string[]> {
  const { namespace } = await fetchTokenScope();
  const response = await nullIfDenied(
    apiRequest<{ keys?: string[] }>("GET", "sys/internal/ui/namespaces", undefined, { namespace }),
  );
  const children = (response?.data.keys ?? [])
    .filter(Boolean)
    .map((child) => (namespace && `${namespace}/`) + trimTrailingSlash(child));
  return [namespace, ...children];
}
