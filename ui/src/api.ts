// HTTP client for the Vault API. Requests use the token and namespace of the current session.

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";
import { BASE_URL } from "./base-url";
import { explainProxyResponse, isServerError, PROXY_LOGIN_MESSAGE } from "./proxy-errors";
import { session } from "./session";

export type Data = Record<string, unknown>;

export interface ApiResponse<T = Data> {
  data: T;
  auth?: Data;
  /** The lease duration, if the response has a lease. */
  leaseSeconds?: number;
  /** Set if the response is wrapped. */
  wrapInfo?: WrapInfo;
  warnings: string[];
  /** Whether the response has a number that JavaScript would round. Such data must not be written back. */
  hasLossyNumbers: boolean;
}

/** A single-use response-wrapping token. */
export interface WrapInfo {
  token: string;
  accessor: string;
  /** In seconds. */
  ttl: number;
}

/**
 * A failed request. `operation` and `path` are as in ACL policies. `status` is 0 if the server did not respond. That
 * includes a reverse proxy's errors, so that its 403 or 404 is never taken for a revoked token or a missing secret.
 */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    errors: string[],
    readonly operation: string,
    readonly path: string,
    readonly data: Data,
  ) {
    super(
      errors.map(formatServerError).join("; ") ||
        (status === 404 ? "Not found." : `The server returned status ${status}.`),
    );
  }
}

const formatServerError = (error: string): string =>
  error === "Vault is sealed"
    ? "The server is sealed. Try again after it has been unsealed."
    : flattenMultiError(error);

/** A control group must approve the request first. `accessor` is that of the request's wrapping token. */
export class ApprovalRequiredError extends Error {
  constructor(readonly accessor: string) {
    super("This request requires approval.");
  }
}

/** Join the items of a Go multierror ("1 error occurred:", then one "* item" per line). Other text is unchanged. */
function flattenMultiError(error: string): string {
  const messages = [...error.matchAll(/^\s*\* (.+)$/gm)].map((line) => line[1]);
  return messages.length ? messages.join("; ") : error;
}

/** URL-encode each segment of a path, keeping the slashes. */
export const encodePath = (path: string): string => path.split("/").map(encodeURIComponent).join("/");

const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };

/**
 * Parse JSON and report whether JavaScript would round a number in it. With `exact`, such numbers become `JSON.rawJSON`
 * objects (if the browser has them), which `JSON.stringify` writes back unchanged.
 */
function parseJson(text: string, exact: boolean): { value: Data; hasLossyNumbers: boolean } {
  let hasLossyNumbers = false;
  const reviver = (_: string, value: unknown, context?: { source?: string }): unknown => {
    if (typeof value !== "number" || context?.source === undefined || String(value) === context.source) return value;
    hasLossyNumbers = true;
    return exact && rawJSON ? rawJSON(context.source) : value;
  };
  return { value: JSON.parse(text, reviver as (key: string, value: unknown) => unknown) as Data, hasLossyNumbers };
}

/** Parse JSON that will be sent to the server. Throws if this browser would round a number in it. */
export function parseJsonLossless(text: string): unknown {
  const { value, hasLossyNumbers } = parseJson(text, true);
  if (hasLossyNumbers && !rawJSON) throw new Error("The data contains a number that your browser would round.");
  return value;
}

/** Map an HTTP method and path to the operation name that ACL policies use. */
function aclOperation(method: string, path: string): string {
  if (method === "GET") return /[?&]list=true/.test(path) ? "list" : /[?&]scan=true/.test(path) ? "scan" : "read";
  return method === "DELETE" ? "delete" : "update";
}

/** Detect "." and ".." segments. Browsers normalize them away, so the request would reach a different path. */
const hasDotSegments = (path: string): boolean => /(^|\/)\.\.?(\/|\?|$)/.test(path);

interface RequestOptions {
  token?: string;
  namespace?: string;
  /** Preserve numbers that JavaScript would round; see `parseJson`. */
  exact?: boolean;
  /** Request response wrapping with this TTL, such as 1h. */
  wrapTtl?: string;
}

/** The delay before the single retry after a network error. Phones drop requests when they switch networks. */
const RETRY_DELAY_MS = 300;

/** Check whether a request is safe to retry. */
const isIdempotent = (method: string, path: string): boolean => method === "GET" || path === "sys/capabilities-self";

/** Explain why a request got no response. A proxy's redirect to its login page looks like a network error to `fetch`. */
async function explainNetworkError(): Promise<string> {
  const probe = await fetch(`${BASE_URL}/v1/sys/seal-status`, { redirect: "manual", cache: "no-store" }).catch(
    () => null,
  );
  return probe?.type === "opaqueredirect"
    ? PROXY_LOGIN_MESSAGE
    : "Cannot connect to the server. Check your connection and try again.";
}

/** Send a request, retrying idempotent ones once after a network error. Throws ApiError unless the status is 2xx. */
async function send(method: string, path: string, body?: Data | Blob, options: RequestOptions = {}): Promise<Response> {
  if (hasDotSegments(path)) throw new Error("A path cannot contain “.” or “..” as a segment.");
  // Login proxies respond to a request for JSON with 401 instead of a redirect.
  const headers: Record<string, string> = { "X-Vault-Request": "true", Accept: "application/json, */*" };
  const token = options.token ?? session.token;
  const namespace = options.namespace ?? session.namespace;
  if (token) headers["X-Vault-Token"] = token;
  if (namespace) headers["X-Vault-Namespace"] = namespace;
  if (method !== "GET") headers["X-Caveau-Advice"] = "true";
  if (options.wrapTtl) headers["X-Vault-Wrap-TTL"] = options.wrapTtl;
  const isFile = body instanceof Blob;
  const jsonContentType = method === "PATCH" ? "application/merge-patch+json" : "application/json";
  if (body) headers["Content-Type"] = isFile ? "application/octet-stream" : jsonContentType;
  // The server uses neither cookies nor HTTP basic authentication, but a reverse proxy may.
  const request: RequestInit = { method, headers, credentials: "same-origin", redirect: "follow", cache: "no-store" };
  if (body) request.body = isFile ? body : JSON.stringify(body);
  const aclPath = decodeURIComponent(path.replace(/\?.*/, ""));
  const toApiError = (status: number, errors: string[], data: Data = {}): ApiError =>
    new ApiError(status, errors, aclOperation(method, path), aclPath, data);
  const attempt = (): Promise<Response> => fetch(`${BASE_URL}/v1/${path}`, request);
  const response = await attempt()
    .catch(async (error) => {
      if (!isIdempotent(method, path)) throw error;
      await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS));
      return attempt();
    })
    .catch(async () => {
      throw toApiError(0, [await explainNetworkError()]);
    });
  if (response.ok && !response.headers.get("Content-Type")?.startsWith("text/html")) return response;
  const text = await response.text();
  if (response.ok || !isServerError(response, text)) throw toApiError(0, [explainProxyResponse(response.status)]);
  const { errors, data, ...others } = text ? parseJson(text, false).value : {};
  throw toApiError(response.status, (errors ?? []) as string[], (data ?? others) as Data);
}

const sha256Hex = (value: unknown): string => bytesToHex(sha256(utf8ToBytes(JSON.stringify(value))));

/** A request that awaits control group approval. Repeating the request unwraps its response instead of sending it. */
interface PendingApproval extends WrapInfo {
  /** A digest of the request, which is not stored itself because it may contain secrets. */
  request: string;
}

/** Return the session's requests that await approval. They survive reloads, because approval can take a day. */
const pendingApprovals = (): PendingApproval[] => JSON.parse(session.pendingApprovals || "[]") as PendingApproval[];
const removePendingApproval = ({ accessor }: PendingApproval): void => {
  session.pendingApprovals = JSON.stringify(pendingApprovals().filter((approval) => approval.accessor !== accessor));
};

/** Check whether a request still lacks approvals. Unwrapping also returns 403 if an approved request is denied. */
async function awaitsApproval({ accessor }: PendingApproval, options?: RequestOptions): Promise<boolean> {
  const response = await nullOnClientError(send("POST", "sys/control-group/request", { accessor }, options));
  return response !== null && ((await response.json()) as { data: Data | null }).data?.approved === false;
}

/**
 * Unwrap the response to an approved request. Returns null if there is no pending approval or it has expired, in which
 * case the caller sends the request. Throws ApprovalRequiredError while approval is outstanding.
 */
async function unwrapIfApproved(
  approval: PendingApproval | undefined,
  options?: RequestOptions,
): Promise<Response | null> {
  if (!approval) return null;
  try {
    const response = await send("POST", "sys/wrapping/unwrap", { token: approval.token }, options);
    removePendingApproval(approval);
    return response;
  } catch (error) {
    if (hasStatus(error, 403) && (await awaitsApproval(approval, options)))
      throw new ApprovalRequiredError(approval.accessor);
    if (!hasStatus(error, 400)) throw error;
    removePendingApproval(approval); // the wrapping token expired before approval
    return null;
  }
}

/** Check whether this session sent the pending request with this wrapping token accessor. */
export const isPendingApproval = (accessor: string): boolean =>
  pendingApprovals().some((approval) => approval.accessor === accessor);

/** Execute an approved request of this session by unwrapping its token. The response is discarded. */
export const executeApprovedRequest = async (accessor: string): Promise<void> =>
  void (await unwrapIfApproved(pendingApprovals().find((approval) => approval.accessor === accessor)));

/**
 * Send a request to `/v1/<path>` and parse the response. Throws ApiError if it fails.
 * If a control group intercepts it, the wrapping token is saved and ApprovalRequiredError is thrown. Repeating the same
 * call after approval returns the real response.
 */
export async function apiRequest<T = Data>(
  method: string,
  path: string,
  body?: Data,
  options?: RequestOptions,
): Promise<ApiResponse<T>> {
  const approvals = pendingApprovals();
  const requestDigest = (): string => sha256Hex([session.token, session.namespace, method, path, body, options]);
  const pending = approvals.length ? approvals.find((approval) => approval.request === requestDigest()) : undefined;
  const text = await ((await unwrapIfApproved(pending, options)) ?? (await send(method, path, body, options))).text();
  const { value, hasLossyNumbers } = text
    ? parseJson(text, options?.exact ?? false)
    : { value: {}, hasLossyNumbers: false };
  const wrapInfo = (value.wrap_info ?? undefined) as WrapInfo | undefined;
  if (wrapInfo && !options?.wrapTtl) {
    session.pendingApprovals = JSON.stringify([...pendingApprovals(), { ...wrapInfo, request: requestDigest() }]);
    throw new ApprovalRequiredError(wrapInfo.accessor);
  }
  const hasEnvelope = "request_id" in value;
  return {
    data: (hasEnvelope ? (value.data ?? {}) : value) as T,
    auth: (value.auth ?? undefined) as Data | undefined,
    leaseSeconds: value.lease_id ? Number(value.lease_duration) : undefined,
    wrapInfo,
    warnings: (value.warnings ?? []) as string[],
    hasLossyNumbers,
  };
}

/** Download a response body as a File, named after its Content-Disposition header. */
export async function downloadFile(path: string): Promise<File> {
  const response = await send("GET", path);
  const [, name = "download"] = /filename="([^"]+)"/.exec(response.headers.get("Content-Disposition") ?? "") ?? [];
  return new File([await response.blob()], name);
}

export const uploadFile = async (path: string, content: Blob): Promise<void> =>
  void (await send("POST", path, content));

export const WARNINGS_EVENT = "caveau-warnings";

/** POST a change, and have `ServerWarnings` show the response's warnings, except those that match `ignored`. */
export async function save<T = Data>(path: string, body: Data, ignored?: RegExp): Promise<ApiResponse<T>> {
  const response = await apiRequest<T>("POST", path, body);
  const warnings = response.warnings.filter((warning) => !ignored?.test(warning));
  globalThis.dispatchEvent?.(new CustomEvent(WARNINGS_EVENT, { detail: { [path]: warnings } }));
  return response;
}

export const get = async <T = Data>(path: string): Promise<T> => (await apiRequest<T>("GET", path)).data;
export const post = async <T = Data>(path: string, body: Data = {}): Promise<T> => (await save<T>(path, body)).data;
export const remove = async (path: string): Promise<void> => void (await apiRequest("DELETE", path));

/** Check whether `error` is an ApiError with one of these HTTP statuses. */
export const hasStatus = (error: unknown, ...statuses: number[]): boolean =>
  error instanceof ApiError && statuses.includes(error.status);

/** Await a request, and return null if it fails with a 4xx status. Other errors are rethrown. */
export async function nullOnClientError<T>(request: Promise<T>): Promise<T | null> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof ApiError && error.status >= 400 && error.status < 500) return null;
    throw error;
  }
}

/** The response to a LIST request. `key_info` has details for each key. */
export interface ListResponse<T = Data> {
  keys: string[];
  key_info?: Record<string, T>;
}

/** List the keys under a path, with their `key_info`. A 404 yields no keys. */
export async function listWithInfo<T = Data>(path: string, query = "list=true"): Promise<ListResponse<T>> {
  try {
    const response = await get<Partial<ListResponse<T>>>(`${path}?${query}`);
    return { ...response, keys: response.keys ?? [] };
  } catch (error) {
    if (hasStatus(error, 404)) return { keys: [] };
    throw error;
  }
}

/** List the keys under a path. A 404 yields an empty array. */
export const listKeys = async (path: string): Promise<string[]> => (await listWithInfo(path)).keys;
