// The address of an application, which is stored only as a part of its client's URIs.

import { ADDRESS_PATTERN } from "./presets";

export interface ClientUris {
  redirect_uris: string[];
  post_logout_redirect_uris: string[];
  /** Set for an application without a login, which a reverse proxy protects. */
  protected_address?: string;
}

const ORIGIN = /^https?:\/\/[^/?#]+/i;
const LOOPBACK_ORIGIN = /\/\/(localhost|127\.0\.0\.1|\[::1\])(:|$)/i;

/** Return the address as a browser would send it, without a trailing slash, or "" if it is not a plain URL. */
export function normalizeAddress(text: string): string {
  const address = text.trim().replace(/\/+$/, "");
  try {
    // This lowercases the host and drops a default port.
    return ADDRESS_PATTERN.test(address) ? new URL(address).href.replace(/\/$/, "") : "";
  } catch {
    return "";
  }
}

/** Like `normalizeAddress`, but throws an error with an example. */
export function parseAddress(text: string, example: string): string {
  const address = normalizeAddress(text);
  if (!address) throw new Error(`Enter the application's address, such as ${example}.`);
  return address;
}

/** Like `parseAddress`, for an application that a reverse proxy protects. */
export function parseProtectedAddress(text: string, example: string): string {
  // A URL cannot have a wildcard, so another label stands in for it.
  const isWildcard = text.includes("://*.");
  const parsed = parseAddress(text.replace("://*.", "://any."), example);
  const address = isWildcard ? parsed.replace("://any.", "://*.") : parsed;
  if (!/^https:\/\/[^/]+$/.test(address))
    throw new Error(`The application needs HTTPS and a host name of its own, without a path, such as ${example}.`);
  return address;
}

/** Return the address that the server gives to the application's tile, or "" if it has none. */
export const addressOf = (client: ClientUris): string =>
  client.protected_address ??
  client.post_logout_redirect_uris.find((uri) => ORIGIN.test(uri) && uri.endsWith("/"))?.slice(0, -1) ??
  client.redirect_uris.map((uri) => ORIGIN.exec(uri)?.[0]).find((origin) => origin && !LOOPBACK_ORIGIN.test(origin)) ??
  "";

const isAt = (uri: string, address: string): boolean =>
  address !== "" && uri.startsWith(address) && /^([/?]|$)/.test(uri.slice(address.length));

/** Move the URIs that are at the address `from` to the address `to`, and keep all others. */
export const moveUris = (uris: string[], from: string, to: string): string[] =>
  uris.map((uri) => {
    const hasNewSubPath = isAt(to, from) && isAt(uri, to); // the user only adds a sub-path that the URI already has
    return isAt(uri, from) && !hasNewSubPath ? to + uri.slice(from.length) : uri;
  });

/** Return the settings that give a client this address and these redirect URIs. */
export function withAddress(client: ClientUris, address: string, redirectUris: string[]): ClientUris {
  const afterLogout = moveUris(client.post_logout_redirect_uris, addressOf(client), address);
  const moved = { redirect_uris: [...redirectUris].sort(), post_logout_redirect_uris: afterLogout };
  // A client's first post-logout URI adds claims to its tokens, so one is added only if the tile needs it.
  return !address || addressOf(moved) === address
    ? moved
    : { ...moved, post_logout_redirect_uris: [...afterLogout, `${address}/`] };
}
