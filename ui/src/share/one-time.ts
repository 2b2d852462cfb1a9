// Links that show a secret once. The server keeps the secret, and the link has the wrapping token that fetches it.

import { ask, type Data, isStatus, type Wrapped } from "../api";

/** The address of the page that opens a link is ``#/open/TOKEN/END``. */
export const OPEN = "open";
/** That of an invitation of an earlier release is ``#/invited/NAME/TOKEN/END``. */
export const INVITED = "invited";

/** The path that creates them. */
export const WRAP = "sys/wrapping/wrap";

/** What a link is made of. ``ends``: in seconds since 1970. */
export interface OneTime {
  token: string;
  ends: number;
}

const now = (): number => Date.now() / 1000;

export async function share(data: Data, lifetime: string): Promise<OneTime> {
  const { wrapped } = await ask("POST", WRAP, data, { wrap: lifetime });
  const { token, ttl } = wrapped as Wrapped;
  return { token, ends: Math.round(now() + ttl) };
}

/** Browsers do not send what follows the #, so the token is in no log. */
export const address = (origin: string, { token, ends }: OneTime): string =>
  `${origin}${location.pathname}#/${OPEN}/${token}/${ends}`;

export function parsed(path: string): OneTime {
  const [token = "", ends = ""] = path.split("/");
  return { token, ends: Number(ends) };
}

export type State = "unopened" | "opened" | "expired";

/** Whether the secret is still there. This does not open it. */
export async function look({ token, ends }: OneTime): Promise<State> {
  try {
    await ask("POST", "sys/wrapping/lookup", { token }, { token: "", namespace: "" });
    return "unopened";
  } catch (error) {
    if (!isStatus(error, 400, 403)) throw error;
    return ends && ends <= now() ? "expired" : "opened";
  }
}

/** Fetch the secret, which uses the link up. Null if somebody else was faster. */
export async function open({ token }: OneTime): Promise<Data | null> {
  try {
    const { data, auth } = await ask("POST", "sys/wrapping/unwrap", {}, { token, namespace: "", exact: true });
    if (auth) return { token: auth.client_token };
    const inner = "metadata" in data ? data.data : undefined; // a secret of a mount with versions
    return (inner as Data | undefined) ?? data;
  } catch (error) {
    if (isStatus(error, 400, 403)) return null;
    throw error;
  }
}
