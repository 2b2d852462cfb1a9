// Redirects bookmarked URLs of the Vault and OpenBao UIs to the equivalent routes.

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

/** Vault's tabs for a secret, which all map to the secret's single page here. */
const SECRET_TAB_SUFFIX = /\/(details(\/edit)?|metadata(\/.*)?|paths|versions|version-history|configuration)$/;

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
