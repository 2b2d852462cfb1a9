// HTTP client for the Vault API. Requests use the token and namespace of the current session.

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";
import { approvedReads } from "./approvals/approved-reads";
import { BASE_URL } from "./base-url";
import { explainProxyResponse, isServerError, PROXY_LOGIN_MESSAGE } from "./proxy-errors";
import { holdPage, markPageOutdated } from "./refresh";
import { session } from "./session";
import { reportWarnings } from "./warnings";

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
  /** Set if the token stands for a request that a control group holds, and not for a response. */
  approval_required?: boolean;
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
export const canSaveLossyNumbers = Boolean(rawJSON);

/** Matches the strings too, so that digits inside them are not taken for numbers. */
const JSON_STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g;
const isLossy = (number: string): boolean => String(Number(number)) !== number;

/**
 * Parse JSON and report whether JavaScript would round a number in it. With `exact`, such numbers keep their digits:
 * they become `JSON.rawJSON` objects, which `JSON.stringify` writes back unchanged. Before Firefox 135 and Safari 18.4,
 * they become strings, which can be shown but must not be saved.
 */
function parseJson(text: string, exact: boolean): { value: Data; hasLossyNumbers: boolean } {
  const value = JSON.parse(text) as Data;
  const quoted = text.replace(JSON_STRING_OR_NUMBER, (token, number?: string) =>
    number && isLossy(number) ? `"${number}"` : token,
  );
  const hasLossyNumbers = quoted.length !== text.length;
  if (!exact || !hasLossyNumbers) return { value, hasLossyNumbers };
  if (!rawJSON) return { value: JSON.parse(quoted) as Data, hasLossyNumbers };
  const reviver = (_: string, parsed: unknown, { source = "" } = {}): unknown =>
    typeof parsed === "number" && isLossy(source) ? rawJSON(source) : parsed;
  return { value: JSON.parse(text, reviver) as Data, hasLossyNumbers };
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

export interface RequestOptions {
  token?: string;
  namespace?: string;
  /** Preserve numbers that JavaScript would round; see `parseJson`. */
  exact?: boolean;
  /** Request response wrapping with this TTL, such as 1h. */
  wrapTtl?: string;
  /** Fail with 412 instead of replacing an object that exists. */
  onlyNew?: boolean;
  /** The warnings that `ServerWarnings` must not show, because the caller shows them itself or they do not apply. */
  hiddenWarnings?: RegExp;
}

/** A value for `hiddenWarnings`. */
export const ALL_WARNINGS = /^/;

/** Tells API clients how to continue a login. The UI asks for the second factor instead. */
const MFA_WARNING = /subject to MFA validation/;

/**
 * The POST requests that change nothing that the user could check. Every POST that a query sends must be here or have
 * `dry_run`, or else the query would reload itself forever.
 */
const READS_AND_LOGINS = [
  /^sys\/(capabilities-self|wrapping\/lookup|leases\/lookup|links\/status|control-group\/request|mfa\/validate)$/,
  /^sys\/internal\/acl\//,
  /^auth\/token\/lookup/,
  /^auth\/(?!.*\/(users|roles?|groups|certs)\/).*\/login(\/|$)/,
];

/** The writes that do not reload the page: the renewal in the background, and those that need no session. */
const WRITES_WITHOUT_REFRESH = /^(auth\/token\/renew-self|sys\/(init|unseal|seal))$/;

const isWrite = (method: string, path: string, body?: Data | Blob): boolean =>
  method !== "GET" && !READS_AND_LOGINS.some((pattern) => pattern.test(path)) && !(body as Data | undefined)?.dry_run;

/** Explain why a request got no response. A proxy's redirect to its login page looks like a network error to `fetch`. */
async function explainNetworkError(mayHaveChanged: boolean): Promise<string> {
  const probe = await fetch(`${BASE_URL}/v1/sys/seal-status`, { redirect: "manual", cache: "no-store" }).catch(
    () => null,
  );
  if (probe?.type === "opaqueredirect") return PROXY_LOGIN_MESSAGE;
  // `fetch` does not tell whether the request or only its response was lost.
  return mayHaveChanged
    ? "Cannot connect to the server. Your request may have succeeded anyway, so check that before you repeat it."
    : "Cannot connect to the server. Check your connection and try again.";
}

/** Send a request once, because even a GET can generate a credential. Throws ApiError unless the status is 2xx. */
async function send(method: string, path: string, body?: Data | Blob, options: RequestOptions = {}): Promise<Response> {
  if (hasDotSegments(path)) throw new Error("A path cannot contain “.” or “..” as a segment.");
  // Login proxies respond to a request for JSON with 401 instead of a redirect.
  const headers: Record<string, string> = { "X-Vault-Request": "true", Accept: "application/json, */*" };
  const token = options.token ?? session.token;
  const namespace = options.namespace ?? session.namespace;
  if (token) headers["X-Vault-Token"] = token;
  if (namespace) headers["X-Vault-Namespace"] = namespace;
  if (method !== "GET") headers["X-Caveau-Advice"] = "true";
  headers["X-Caveau-Composed"] = "true"; // a dev server does not compare these requests with what Vault accepts
  if (options.wrapTtl) headers["X-Vault-Wrap-TTL"] = options.wrapTtl;
  if (options.onlyNew) headers["If-None-Match"] = "*";
  const isFile = body instanceof Blob;
  const jsonContentType = method === "PATCH" ? "application/merge-patch+json" : "application/json";
  if (body) headers["Content-Type"] = isFile ? "application/octet-stream" : jsonContentType;
  // The server uses neither cookies nor HTTP basic authentication, but a reverse proxy may.
  const request: RequestInit = { method, headers, credentials: "same-origin", redirect: "follow", cache: "no-store" };
  if (body) request.body = isFile ? body : JSON.stringify(body);
  const aclPath = decodeURIComponent(path.replace(/\?.*/, ""));
  const toApiError = (status: number, errors: string[], data: Data = {}): ApiError =>
    new ApiError(status, errors, aclOperation(method, path), aclPath, data);
  const response = await fetch(`${BASE_URL}/v1/${path}`, request).catch(async () => {
    throw toApiError(0, [await explainNetworkError(isWrite(method, path, body))]);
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
  /** Whether the request has asked for response wrapping. */
  isWrapped?: boolean;
}

/** Return the session's requests that await approval. They survive reloads, because approval can take a day. */
const pendingApprovals = (): PendingApproval[] => JSON.parse(session.pendingApprovals || "[]") as PendingApproval[];
const removePendingApproval = ({ accessor }: PendingApproval): void => {
  session.pendingApprovals = JSON.stringify(pendingApprovals().filter((approval) => approval.accessor !== accessor));
};

/** Check whether a request still lacks approvals. Unwrapping also returns 403 if an approved request is denied. */
async function awaitsApproval({ accessor }: PendingApproval, options?: RequestOptions): Promise<boolean> {
  const response = await nullOnStatus(send("POST", "sys/control-group/request", { accessor }, options), 400, 403, 404);
  return response !== null && ((await response.json()) as { data: Data | null }).data?.approved === false;
}

/** Check whether a pending request's token is still there. It expires, and executing the request consumes it. */
async function isValid({ token }: PendingApproval): Promise<boolean> {
  try {
    await send("POST", "sys/wrapping/lookup", { token }, { token: "", namespace: "" });
    return true;
  } catch (error) {
    if (hasStatus(error, 400)) return false;
    throw error;
  }
}

/**
 * Execute an approved request, and return its response. Returns null if its token is no longer valid. Throws
 * ApprovalRequiredError while approval is outstanding, and the request's own error if it fails.
 */
async function unwrapIfApproved(approval: PendingApproval, options: RequestOptions = {}): Promise<Response | null> {
  if (!(await isValid(approval))) {
    removePendingApproval(approval);
    return null;
  }
  // The server has stored the wrapping TTL and the condition with the request.
  const unwrapped = { ...options, wrapTtl: undefined, onlyNew: false };
  try {
    const response = await send("POST", "sys/wrapping/unwrap", { token: approval.token }, unwrapped);
    removePendingApproval(approval);
    return response;
  } catch (error) {
    if (hasStatus(error, 403) && (await awaitsApproval(approval, unwrapped)))
      throw new ApprovalRequiredError(approval.accessor);
    throw error;
  }
}

/** Return a response, unless a control group holds its request. Then save the token, and throw ApprovalRequiredError. */
async function unlessHeld(response: Response, request: () => string, isWrapped = false): Promise<Response> {
  if (!response.headers.get("Content-Type")?.includes("json")) return response;
  const text = await response.clone().text();
  const wrapInfo = /"wrap_info":\s*\{/.test(text) && (JSON.parse(text) as { wrap_info?: WrapInfo }).wrap_info;
  if (!wrapInfo || (isWrapped && !wrapInfo.approval_required)) return response;
  session.pendingApprovals = JSON.stringify([...pendingApprovals(), { ...wrapInfo, request: request(), isWrapped }]);
  throw new ApprovalRequiredError(wrapInfo.accessor);
}

/**
 * Like `send`. If a control group holds the request, this throws ApprovalRequiredError. Repeating the same call after
 * the approval returns the real response.
 */
async function execute(method: string, path: string, body?: Data | Blob, options?: RequestOptions): Promise<Response> {
  const digest = (): string => sha256Hex([session.token, session.namespace, method, path, body, options]);
  const approvals = pendingApprovals();
  const pending = approvals.length ? approvals.find((approval) => approval.request === digest()) : undefined;
  const approved = pending && (await unwrapIfApproved(pending, options));
  if (!isWrite(method, path, body)) {
    if (approved) approvedReads.add(digest());
    else approvedReads.rejectRepetition(digest);
  }
  return unlessHeld(approved ?? (await send(method, path, body, options)), digest, !!options?.wrapTtl);
}

/** Return the pending request with this wrapping token accessor, if this session has sent it. */
export const findPendingApproval = (accessor: string): PendingApproval | undefined =>
  pendingApprovals().find((approval) => approval.accessor === accessor);

async function parseResponse<T>(response: Response, exact = false): Promise<ApiResponse<T>> {
  const text = await response.text();
  const { value, hasLossyNumbers } = text ? parseJson(text, exact) : { value: {}, hasLossyNumbers: false };
  const hasEnvelope = "request_id" in value;
  return {
    data: (hasEnvelope ? (value.data ?? {}) : value) as T,
    auth: (value.auth ?? undefined) as Data | undefined,
    leaseSeconds: value.lease_id ? Number(value.lease_duration) : undefined,
    wrapInfo: (value.wrap_info ?? undefined) as WrapInfo | undefined,
    warnings: (value.warnings ?? []) as string[],
    hasLossyNumbers,
  };
}

/** Await a write, and have the page's queries reload if it succeeds. */
async function refreshingPage<T>(write: Promise<T>): Promise<T> {
  const release = holdPage();
  try {
    const result = await write;
    markPageOutdated();
    return result;
  } finally {
    release();
  }
}

/** Execute an approved request of this session, and return its response. Throws unless it has succeeded. */
export async function executeApprovedRequest(accessor: string): Promise<ApiResponse> {
  const approval = findPendingApproval(accessor);
  const response = approval && (await unwrapIfApproved(approval));
  if (!response) throw new Error("This request is no longer pending. It has expired, or was already sent.");
  return refreshingPage(parseResponse(await unlessHeld(response, () => approval.request), true));
}

/**
 * Send a request to `/v1/<path>` and parse the response. `ServerWarnings` shows the warnings of any method but GET, and
 * a write with the session's token reloads the page's queries. Throws ApiError, or ApprovalRequiredError as `execute`
 * does.
 */
export async function apiRequest<T = Data>(
  method: string,
  path: string,
  body?: Data | Blob,
  options?: RequestOptions,
): Promise<ApiResponse<T>> {
  const request = execute(method, path, body, options).then((response) => parseResponse<T>(response, options?.exact));
  const refreshes = isWrite(method, path, body) && options?.token === undefined && !WRITES_WITHOUT_REFRESH.test(path);
  const response = await (refreshes ? refreshingPage(request) : request);
  if (method !== "GET")
    reportWarnings(
      `${method} ${path}`,
      response.warnings.filter((text) => !MFA_WARNING.test(text) && !options?.hiddenWarnings?.test(text)),
    );
  return response;
}

/** Download a response body as a File, named after its Content-Disposition header. */
export async function downloadFile(path: string): Promise<File> {
  const response = await execute("GET", path);
  const [, name = "download"] = /filename="([^"]+)"/.exec(response.headers.get("Content-Disposition") ?? "") ?? [];
  return new File([await response.blob()], name);
}

/** POST a file, and return the response's warnings, which the caller must show. */
export const uploadFile = async (path: string, content: Blob): Promise<string[]> =>
  (await apiRequest("POST", path, content, { hiddenWarnings: /^/ })).warnings;

/** POST a change. Warnings that match `hiddenWarnings` are not shown. */
export const save = <T = Data>(path: string, body: Data, hiddenWarnings?: RegExp): Promise<ApiResponse<T>> =>
  apiRequest<T>("POST", path, body, { hiddenWarnings });

export const get = async <T = Data>(path: string): Promise<T> => (await apiRequest<T>("GET", path)).data;
export const post = async <T = Data>(path: string, body: Data = {}): Promise<T> => (await save<T>(path, body)).data;
/** Create an object. Every "New" and "Add" uses this, because a plain POST replaces an object of the same name. */
export const create = async <T = Data>(path: string, body: Data = {}): Promise<T> =>
  (await apiRequest<T>("POST", path, body, { onlyNew: true })).data;
/** Change only the given fields. Null removes one. */
export const patch = async <T = Data>(path: string, body: Data): Promise<T> =>
  (await apiRequest<T>("PATCH", path, body)).data;
export const remove = async (path: string): Promise<void> => void (await apiRequest("DELETE", path));

/** Check whether `error` is an ApiError with one of these HTTP statuses. */
export const hasStatus = (error: unknown, ...statuses: number[]): boolean =>
  error instanceof ApiError && statuses.includes(error.status);

/** Await a request, and return null if it fails with one of these statuses. */
export async function nullOnStatus<T>(request: Promise<T>, ...statuses: number[]): Promise<T | null> {
  try {
    return await request;
  } catch (error) {
    if (hasStatus(error, ...statuses)) return null;
    throw error;
  }
}

export const nullIfMissing = <T>(request: Promise<T>): Promise<T | null> => nullOnStatus(request, 404);

/** Null means "unknown". A page may then omit a convenience, but must not say that there is nothing. */
export const nullIfDenied = <T>(request: Promise<T>): Promise<T | null> => nullOnStatus(request, 403);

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
