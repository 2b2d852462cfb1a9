// One-time links. The server holds the wrapped secret, and the link carries the wrapping token.

import { apiRequest, type Data, hasStatus, type WrapInfo } from "../api";

/** A one-time link is `#/open/TOKEN/EXPIRY`. */
export const OPEN_LINK_ROUTE = "open";
/** An invitation from an earlier release is `#/invited/NAME/TOKEN/EXPIRY`. */
export const LEGACY_INVITATION_ROUTE = "invited";

export const WRAP_PATH = "sys/wrapping/wrap";

/** A wrapping token and its expiry in Unix seconds. */
export interface OneTimeLink {
  token: string;
  expiresAt: number;
}

const nowSeconds = (): number => Date.now() / 1000;

/** Wrap `data` in a single-use token that is valid for `wrapTtl`. */
export async function createOneTimeLink(data: Data, wrapTtl: string): Promise<OneTimeLink> {
  const { wrapInfo } = await apiRequest("POST", WRAP_PATH, data, { wrapTtl });
  const { token, ttl } = wrapInfo as WrapInfo;
  return { token, expiresAt: Math.round(nowSeconds() + ttl) };
}

/** Build a link's URL. The token is in the fragment, which browsers do not send, so it appears in no server log. */
export const oneTimeLinkUrl = (origin: string, { token, expiresAt }: OneTimeLink): string =>
  `${origin}/ui/#/${OPEN_LINK_ROUTE}/${token}/${expiresAt}`;

/** Parse a route path of the form `TOKEN/EXPIRY`. */
export function parseOneTimeLink(path: string): OneTimeLink {
  const [token = "", expiry = ""] = path.split("/");
  return { token, expiresAt: Number(expiry) };
}

export type LinkState = "unopened" | "opened" | "expired";

/** Look up whether a link is unopened, opened or expired, without consuming it. */
export async function fetchLinkState({ token, expiresAt }: OneTimeLink): Promise<LinkState> {
  try {
    await apiRequest("POST", "sys/wrapping/lookup", { token }, { token: "", namespace: "" });
    return "unopened";
  } catch (error) {
    if (!hasStatus(error, 400, 403)) throw error;
    return expiresAt && expiresAt <= nowSeconds() ? "expired" : "opened";
  }
}

/** Unwrap a link's secret, which consumes the link. Returns null if it was already used or has expired. */
export async function unwrapLink({ token }: OneTimeLink): Promise<Data | null> {
  try {
    const { data, auth } = await apiRequest("POST", "sys/wrapping/unwrap", {}, { token, namespace: "", exact: true });
    if (auth) return { token: auth.client_token };
    const kvData = "metadata" in data ? data.data : undefined; // a wrapped KV v2 response
    return (kvData as Data | undefined) ?? data;
  } catch (error) {
    if (hasStatus(error, 400, 403)) return null;
    throw error;
  }
}
