// Redirects URLs of the Vault and OpenBao UIs, and their `redirect_to` parameter, to the equivalent routes.

import { routeHref } from "./router";

const PAGE_BY_VAULT_ROUTE: Record<string, string> = {
  dashboard: "start",
  secrets: "secrets",
  "secrets-engines": "secrets",
  access: "engines",
  policies: "policies",
  "access/identity": "people",
  "access/leases": "tokens",
  "settings/seal": "seal",
  "storage/raft": "cluster",
};

/** The authorization page of an OIDC provider. No segment starts with a dot or a percent sign, which excludes "..". */
const AUTHORIZE_PATH = /^\/ui\/vault\/(\w[\w.-]*\/)*identity\/oidc\/provider\/\w[\w.-]*\/authorize$/;

/** Vault's tabs for a secret, which all map to the secret's single page here. */
const SECRET_TAB_SUFFIX = /\/(details(\/edit)?|metadata(\/.*)?|paths|versions|version-history|configuration)$/;

/**
 * Return the URL, starting with `/ui/`, that replaces a page's `path` and query string, or null to keep them.
 * The target of `redirect_to` is never used as a URL, only translated to a page of this UI. A link therefore cannot
 * send the user to another site.
 */
export function canonicalUrl(path: string, search: string): string | null {
  const query = new URLSearchParams(search);
  const target = query.get("redirect_to");
  if (target === null) {
    const route = routeFromVaultUrl(path);
    return route && `/ui/${search}${route}`;
  }
  query.delete("redirect_to");
  const [, targetPath = "", targetQuery = "", hash = ""] = /^([^?#]*)(?:\?([^#]*))?(#\/.*)?/.exec(target) ?? [];
  for (const [name, value] of new URLSearchParams(targetQuery)) if (name !== "redirect_to") query.set(name, value);
  const newSearch = String(query) && `?${query}`;
  const uiPath = `/ui/${targetPath.replace(/^\/?(ui(\/|$))?/, "")}`; // Vault omits /ui from the target
  if (AUTHORIZE_PATH.test(uiPath)) return uiPath + newSearch;
  return `/ui/${newSearch}${hash || (routeFromVaultUrl(uiPath) ?? routeHref("start"))}`;
}

/** Translate a Vault UI path, such as /ui/vault/secrets/kv/show/app, to a route hash. Null if not under /ui/vault. */
export function routeFromVaultUrl(path: string): string | null {
  try {
    return translatePath(path);
  } catch {
    return routeHref("start"); // malformed percent-encoding
  }
}

/** Implement `routeFromVaultUrl`. Throws URIError on malformed percent-encoding. */
function translatePath(path: string): string | null {
  const [, vaultRoute] = /^\/ui\/vault(?:\/(.*))?$/.exec(path) ?? [];
  if (vaultRoute === undefined) return null;
  const [, mount, rest = ""] = /^secrets(?:-engines)?\/([^/]+)\/?(.*)$/.exec(vaultRoute) ?? [];
  if (!mount) {
    const longestFirst = Object.keys(PAGE_BY_VAULT_ROUTE).sort((a, b) => b.length - a.length);
    return routeHref(
      PAGE_BY_VAULT_ROUTE[longestFirst.find((prefix) => `${vaultRoute}/`.startsWith(`${prefix}/`)) ?? ""] ?? "start",
    );
  }
  const secretHref = (name: string): string =>
    routeHref("secrets", `${decodeURIComponent(mount)}/${decodeURIComponent(name)}`);
  const [, kind = "", name = ""] = /^(kv\/list|list|show|edit|kv)(?:\/(.*))?$/.exec(rest) ?? [];
  if (kind.endsWith("list")) return secretHref(name && name.replace(/(\/|%2F)?$/i, "/"));
  return secretHref(kind === "kv" ? name.replace(SECRET_TAB_SUFFIX, "") : name);
}
