// One-time links. The server holds the wrapped secret, and the link carries the wrapping token.

import {
  apiRequest,
  ApprovalRequiredError,
  type Data,
  get,
  hasStatus,
  nullIfDenied,
  post,
  type WrapInfo,
} from "../api";

/** A one-time link is `#/open/TOKEN/EXPIRY`. */
export const OPEN_LINK_ROUTE = "open";

export const WRAP_PATH = "sys/wrapping/wrap";
const SENT_LINKS_PATH = "sys/self/links";
const MAX_NAME_LENGTH = 256;

/** A wrapping token and its expiry in Unix seconds. */
export interface OneTimeLink {
  token: string;
  expiresAt: number;
  /** Set for the sender, if the server has recorded the link. */
  accessor?: string;
}

const nowSeconds = (): number => Date.now() / 1000;

async function wrap(data: Data, wrapTtl: string): Promise<OneTimeLink> {
  const { wrapInfo } = await apiRequest("POST", WRAP_PATH, data, { wrapTtl });
  const { token, ttl } = wrapInfo as WrapInfo;
  return { token, expiresAt: Math.round(nowSeconds() + ttl) };
}

/** Wrap `data` in a single-use token that is valid for `wrapTtl`, and add it to the user's sent links as `name`. */
export async function createOneTimeLink(data: Data, wrapTtl: string, name: string): Promise<OneTimeLink> {
  const link = await wrap(data, wrapTtl);
  try {
    // A user whose policies deny the list can still share.
    const body = { token: link.token, name: [...name].slice(-MAX_NAME_LENGTH).join("") };
    return { ...link, accessor: (await nullIfDenied(post<SentLink>(SENT_LINKS_PATH, body)))?.accessor };
  } catch (error) {
    await unwrapLink(link).catch(() => null); // Nobody has the token, so a failure only leaves it to expire.
    // The held request would show the first token to its approvers, and could never be repeated. Do without the list.
    if (error instanceof ApprovalRequiredError) return wrap(data, wrapTtl);
    throw error;
  }
}

/** Build a link's URL. The token is in the fragment, which browsers do not send, so it appears in no server log. */
export const oneTimeLinkUrl = (origin: string, { token, expiresAt }: OneTimeLink): string =>
  `${origin}/ui/#/${OPEN_LINK_ROUTE}/${token}/${expiresAt}`;

/** Parse a route path of the form `TOKEN/EXPIRY`. */
export function parseOneTimeLink(path: string): OneTimeLink {
  const [token = "", expiry = ""] = path.split("/");
  return { token, expiresAt: Number(expiry) };
}

/** A link is "unknown" if it does not work, and the server has no record of it. */
export type LinkState = "unopened" | "opened" | "revoked" | "expired" | "unknown";

/** Look up what has become of a link, without consuming it. */
export async function fetchLinkState({ token }: Pick<OneTimeLink, "token">): Promise<LinkState> {
  const options = { token: "", namespace: "" };
  return (await apiRequest<{ status: LinkState }>("POST", "sys/links/status", { token }, options)).data.status;
}

export interface SentLink {
  accessor: string;
  name: string;
  creation_time: string;
  expire_time: string;
  status: LinkState;
}

/** List the user's links, newest first. Null if that is denied. */
export const listSentLinks = async (): Promise<SentLink[] | null> =>
  (await nullIfDenied(get<{ links: SentLink[] }>(SENT_LINKS_PATH)))?.links ?? null;

/** Revoke a link if it is still unopened, and return its state. */
export const revokeSentLink = async (accessor: string): Promise<LinkState> =>
  (await post<{ status: LinkState }>(`${SENT_LINKS_PATH}/revoke`, { accessor })).status;

/** A link from the UI has the values themselves. One for `kv get -wrap-ttl` has the response of that read. */
const isKvV2Response = (creationPath: string, { data, metadata }: Data): boolean =>
  creationPath.includes("/data/") &&
  typeof data === "object" &&
  data !== null &&
  typeof (metadata as Data | null | undefined)?.created_time === "string";

/** Unwrap a link's secret, which consumes the link. Returns null if it was already used or has expired. */
export async function unwrapLink({ token }: OneTimeLink): Promise<Data | null> {
  try {
    const anonymous = { token: "", namespace: "" };
    const lookup = await apiRequest<{ creation_path: string }>("POST", "sys/wrapping/lookup", { token }, anonymous);
    const { data, auth } = await apiRequest("POST", "sys/wrapping/unwrap", {}, { token, namespace: "", exact: true });
    if (auth) return { token: auth.client_token };
    return isKvV2Response(lookup.data.creation_path, data) ? (data.data as Data) : data;
  } catch (error) {
    if (hasStatus(error, 400, 403)) return null;
    throw error;
  }
}
