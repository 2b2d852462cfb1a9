// Requests to the server's API, with the token and the namespace of this browser tab.

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";
import { session } from "./session";

export type Data = Record<string, unknown>;

export interface Answer<T = Data> {
  data: T;
  auth?: Data;
  /** For how many seconds it is valid, if it has a lease. */
  lease?: number;
  /** Where the answer is, if it was to be wrapped. */
  wrapped?: Wrapped;
  warnings: string[];
  /** Whether JavaScript cannot represent a number in the answer exactly, so that it must not be written back. */
  inexact: boolean;
}

/** A token that fetches an answer once. */
export interface Wrapped {
  token: string;
  accessor: string;
  /** The seconds until it ends. */
  ttl: number;
}

/** ``status``: 0 if no answer came. ``operation`` and ``path`` are those of the request, as in policies. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    errors: string[],
    readonly operation: string,
    readonly path: string,
    readonly data: Data,
  ) {
    super(
      errors.map(inPlainWords).join("; ") ||
        (status === 404 ? "Nothing was found here." : `The server answered with status ${status}.`),
    );
  }
}

const inPlainWords = (error: string): string =>
  error === "Vault is sealed" ? "The server is sealed. Try again when somebody has opened it." : withoutFrame(error);

/** Others have to approve a request before the server carries it out. ``accessor``: of its wrapping token. */
export class Unapproved extends Error {
  constructor(readonly accessor: string) {
    super("Somebody else has to approve this first.");
  }
}

/** Some errors are lists: "1 error occurred:", and a line that begins with an asterisk for each. */
function withoutFrame(error: string): string {
  const listed = [...error.matchAll(/^\s*\* (.+)$/gm)].map((line) => line[1]);
  return listed.length ? listed.join("; ") : error;
}

/** A path with its segments encoded. Slashes stay. */
export const encoded = (path: string): string => path.split("/").map(encodeURIComponent).join("/");

const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };

/** ``exact``: whether a number that JavaScript would round becomes an object, which ``JSON.stringify`` writes exactly. */
function parse(text: string, exact: boolean): { value: Data; inexact: boolean } {
  let inexact = false;
  const check = (_: string, value: unknown, context?: { source?: string }): unknown => {
    if (typeof value !== "number" || context?.source === undefined || String(value) === context.source) return value;
    inexact = true;
    return exact && rawJSON ? rawJSON(context.source) : value;
  };
  return { value: JSON.parse(text, check as (key: string, value: unknown) => unknown) as Data, inexact };
}

/** Parse JSON that will be sent to the server. Raises an error if this browser would round a number in it. */
export function parseExactly(text: string): unknown {
  const { value, inexact } = parse(text, true);
  if (inexact && !rawJSON) throw new Error("Your browser would round a number in it.");
  return value;
}

function operation(method: string, path: string): string {
  if (method === "GET") return /[?&]list=true/.test(path) ? "list" : /[?&]scan=true/.test(path) ? "scan" : "read";
  return method === "DELETE" ? "delete" : "update";
}

/** Browsers remove such parts of a path, so that the request would be about something else. */
const hasDots = (path: string): boolean => /(^|\/)\.\.?(\/|\?|$)/.test(path);

interface Options {
  token?: string;
  namespace?: string;
  /** See ``parse``. */
  exact?: boolean;
  /** Wrap the answer: how long its token lives, such as 1h. */
  wrap?: string;
}

/** When to send a request again whose answer did not come. Phones lose requests when they change the network. */
const AGAIN_MILLISECONDS = 300;

/** Whether it does no harm if the server gets a request twice. */
const isRepeatable = (method: string, path: string): boolean => method === "GET" || path === "sys/capabilities-self";

/** Send a request. Raises ApiError unless it succeeds. */
async function send(method: string, path: string, body?: Data | Blob, options: Options = {}): Promise<Response> {
  if (hasDots(path)) throw new Error("No part of a name may be “.” or “..”.");
  const headers: Record<string, string> = { "X-Vault-Request": "true" };
  const token = options.token ?? session.token;
  const namespace = options.namespace ?? session.namespace;
  if (token) headers["X-Vault-Token"] = token;
  if (namespace) headers["X-Vault-Namespace"] = namespace;
  if (options.wrap) headers["X-Vault-Wrap-TTL"] = options.wrap;
  const isFile = body instanceof Blob;
  const json = method === "PATCH" ? "application/merge-patch+json" : "application/json";
  if (body) headers["Content-Type"] = isFile ? "application/octet-stream" : json;
  const request: RequestInit = { method, headers, credentials: "omit", redirect: "follow", cache: "no-store" };
  if (body) request.body = isFile ? body : JSON.stringify(body);
  const plain = decodeURIComponent(path.replace(/\?.*/, ""));
  const failed = (status: number, errors: string[], data: Data = {}): ApiError =>
    new ApiError(status, errors, operation(method, path), plain, data);
  const attempt = (): Promise<Response> => fetch(`/v1/${path}`, request);
  const response = await attempt()
    .catch(async (error) => {
      if (!isRepeatable(method, path)) throw error;
      await new Promise((done) => setTimeout(done, AGAIN_MILLISECONDS));
      return attempt();
    })
    .catch(() => {
      throw failed(0, ["The server cannot be reached. Look at your connection, and try again."]);
    });
  if (response.ok) return response;
  const text = await response.text();
  const { errors, data, ...others } = text ? parse(text, false).value : {};
  throw failed(response.status, (errors ?? []) as string[], (data ?? others) as Data);
}

const digest = (value: unknown): string => bytesToHex(sha256(utf8ToBytes(JSON.stringify(value))));

/** A request that others have to approve. Whoever sends the same one again gets its answer. */
interface Held extends Wrapped {
  /** Its digest, because it may contain secrets. */
  request: string;
}

/** The requests of this login that were held. They outlast the page, because an approval can take a day. */
const held = (): Held[] => JSON.parse(session.held || "[]") as Held[];
const release = ({ accessor }: Held): void => {
  session.held = JSON.stringify(held().filter((each) => each.accessor !== accessor));
};

/** The answer to a request that was held, or null if it has to be sent. Raises Unapproved while others have to approve. */
async function released(found: Held | undefined, options?: Options): Promise<Response | null> {
  if (!found) return null;
  try {
    const answer = await send("POST", "sys/wrapping/unwrap", { token: found.token }, options);
    release(found);
    return answer;
  } catch (error) {
    if (isStatus(error, 403) && /further approval/.test((error as Error).message)) throw new Unapproved(found.accessor);
    if (!isStatus(error, 400)) throw error;
    release(found); // nobody has approved it in time
    return null;
  }
}

/** Whether others have to approve a request of this login. ``accessor``: as in Unapproved. */
export const isHeld = (accessor: string): boolean => held().some((each) => each.accessor === accessor);

/** Let the server carry out a request of this login that others have approved. */
export const carryOut = async (accessor: string): Promise<void> =>
  void (await released(held().find((each) => each.accessor === accessor)));

export async function ask<T = Data>(method: string, path: string, body?: Data, options?: Options): Promise<Answer<T>> {
  const all = held();
  const request = (): string => digest([session.token, session.namespace, method, path, body, options]);
  const before = all.length ? all.find((each) => each.request === request()) : undefined;
  const text = await ((await released(before, options)) ?? (await send(method, path, body, options))).text();
  const { value, inexact } = text ? parse(text, options?.exact ?? false) : { value: {}, inexact: false };
  const wrapped = (value.wrap_info ?? undefined) as Wrapped | undefined;
  if (wrapped && !options?.wrap) {
    session.held = JSON.stringify([...held(), { ...wrapped, request: request() }]);
    throw new Unapproved(wrapped.accessor);
  }
  const whole = "request_id" in value;
  return {
    data: (whole ? (value.data ?? {}) : value) as T,
    auth: (value.auth ?? undefined) as Data | undefined,
    lease: value.lease_id ? Number(value.lease_duration) : undefined,
    wrapped,
    warnings: (value.warnings ?? []) as string[],
    inexact,
  };
}

/** The answer as a file, with its name. Browsers keep large ones on the disk. */
export async function file(path: string): Promise<File> {
  const response = await send("GET", path);
  const [, name = "download"] = /filename="([^"]+)"/.exec(response.headers.get("Content-Disposition") ?? "") ?? [];
  return new File([await response.blob()], name);
}

export const upload = async (path: string, content: Blob): Promise<void> => void (await send("POST", path, content));

export const get = async <T = Data>(path: string): Promise<T> => (await ask<T>("GET", path)).data;
export const post = async <T = Data>(path: string, body: Data = {}): Promise<T> =>
  (await ask<T>("POST", path, body)).data;
export const remove = async (path: string): Promise<void> => void (await ask("DELETE", path));

/** Whether the server has answered with one of these statuses. */
export const isStatus = (error: unknown, ...statuses: number[]): boolean =>
  error instanceof ApiError && statuses.includes(error.status);

/** ``answer``, or null if the server refuses it, or has nothing. */
export async function orNothing<T>(answer: Promise<T>): Promise<T | null> {
  try {
    return await answer;
  } catch (error) {
    if (error instanceof ApiError && error.status >= 400 && error.status < 500) return null;
    throw error;
  }
}

/** An answer of a list, whose ``key_info`` describes the names. */
export interface Listed<T = Data> {
  keys: string[];
  key_info?: Record<string, T>;
}

export async function listed<T = Data>(path: string, query = "list=true"): Promise<Listed<T>> {
  try {
    const found = await get<Partial<Listed<T>>>(`${path}?${query}`);
    return { ...found, keys: found.keys ?? [] };
  } catch (error) {
    if (isStatus(error, 404)) return { keys: [] };
    throw error;
  }
}

/** The names below a path. Empty if there are none. */
export const list = async (path: string): Promise<string[]> => (await listed(path)).keys;
