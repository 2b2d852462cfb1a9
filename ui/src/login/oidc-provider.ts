// The authorization endpoint for applications that use this server as their OIDC provider. It redirects the browser
// back to the application with an authorization code. The server decides which interactions are required.

import { ApiError, apiRequest, hasStatus, nullIfDenied, nullOnStatus } from "../api";
import { BASE_PATH, currentPagePath } from "../base-url";
import { session } from "../session";
import { revokeLogin } from "./log-out";
import { RESPONSE_MODES } from "./response-modes";

const PROVIDER_URL_PATTERN = /^\/ui\/vault\/((?:[^/]+\/)*)(identity\/oidc\/provider\/[^/]+\/(authorize|logout))\/?$/;
const UNSAFE_PROTOCOLS = ["javascript:", "data:", "vbscript:", "blob:"];

/** Parse a URL that the browser can be redirected to. Returns null if it is malformed or would run a script. */
export function parseRedirectUrl(text = ""): URL | null {
  try {
    const url = new URL(text);
    return UNSAFE_PROTOCOLS.includes(url.protocol) ? null : url;
  } catch {
    return null;
  }
}

/** An application's request to an endpoint of the OIDC provider. */
export interface ProviderRequest {
  /** The provider's namespace, without a trailing slash. */
  namespace: string;
  path: string;
  parameters: Record<string, string>;
  /** The parameters for the server. One with conflicting values is a list, which the server may reject. */
  body: Record<string, string | string[]>;
}

/** Parse the page's URL as a request to this endpoint. Returns null if it is not one. */
export function currentProviderRequest(endpoint: "authorize" | "logout"): ProviderRequest | null {
  const [, namespace = "", path = "", name] = PROVIDER_URL_PATTERN.exec(currentPagePath()) ?? [];
  if (name !== endpoint) return null;
  // Parameters without a value count as omitted (RFC 6749 section 3.1).
  const query = new URLSearchParams([...new URLSearchParams(location.search)].filter(([, value]) => value));
  const body = Object.fromEntries(
    [...query].map(([key, value]) => [key, new Set(query.getAll(key)).size > 1 ? query.getAll(key) : value]),
  );
  return { namespace: namespace.slice(0, -1), path, parameters: Object.fromEntries(query), body };
}

/** Check whether the request has `prompt=none`, which forbids any interaction with the user. */
export const isSilent = ({ parameters }: ProviderRequest): boolean =>
  (parameters.prompt ?? "").split(" ").includes("none");

/** Errors for which the redirect URI is unverified, so that we must not redirect to it. */
const NON_REDIRECTABLE_ERRORS = ["invalid_client_id", "invalid_redirect_uri"];
/** In localStorage, because a login through another OIDC provider leaves the page. */
const LOGIN_CHALLENGE_KEY = `caveau-login-challenge${BASE_PATH}`;

interface AuthorizationResponse {
  code?: string;
  state?: string;
  iss?: string;
  client_name?: string;
  login_challenge?: string;
  error?: string;
  error_description?: string;
}

/**
 * What has to happen next. With "log out", the user must agree to give up the current session. With
 * "denied", the user needs another kind of login.
 */
export type NextStep =
  | { kind: "redirect"; leave: () => void }
  | { kind: "log in" | "log out" | "denied"; reason: string }
  | { kind: "confirm"; username: string };

/** The shared session that this page was opened with. A login on this page replaces it. */
const initialSession = { token: session.hasPastedToken ? "" : session.token, namespace: session.namespace };

/** Send a request to the provider, and return its response, which may be an OAuth error. */
const send = (path: string, body: object, options: { namespace: string; token?: string }) =>
  apiRequest<AuthorizationResponse>("POST", path, { ...body }, options).then(
    ({ data }) => data,
    (error: ApiError): AuthorizationResponse => {
      if (!(error instanceof ApiError) || !error.data.error) throw error;
      return error.data;
    },
  );

/** Return the step that sends a code or an OAuth error to the application. Throws if redirecting would be unsafe. */
function redirect({ parameters }: ProviderRequest, response: AuthorizationResponse): NextStep {
  const { error = "", error_description: description = error } = response;
  const url = parseRedirectUrl(parameters.redirect_uri);
  // The server rejects a mode that asks for something that we cannot do. Any other unknown one means the default.
  const mode = parameters.response_mode ?? "query";
  const deliver = RESPONSE_MODES.get(RESPONSE_MODES.has(mode) || error === "invalid_request" ? mode : "query");
  if (NON_REDIRECTABLE_ERRORS.includes(error) || !url || !deliver) {
    throw new Error(`The application sent an invalid authorization request: ${description || "no redirect URI"}.`);
  }
  // An error description may contain only printable ASCII without quotes and backslashes (RFC 6749 section 4.1.2.1).
  const fields = { ...response, error_description: response.error_description?.replace(/[^ !#-[\]-~]/g, "'") };
  const query = new URLSearchParams(Object.entries(fields).filter((field): field is [string, string] => !!field[1]));
  localStorage.removeItem(LOGIN_CHALLENGE_KEY);
  return { kind: "redirect", leave: () => deliver(url, query) };
}

/** Have the server verify a request that needs no token. Returns a login challenge or an OAuth error. */
const check = ({ path, body, namespace }: ProviderRequest): Promise<AuthorizationResponse> =>
  send(`${path}/check`, body, { namespace, token: "" });

/** Fetch the application's name for display, or "" if the request is invalid. Anyone can write the page's URL. */
export const fetchApplicationName = (request: ProviderRequest): Promise<string> =>
  check(request).then(
    ({ client_name: name = "" }) => name.replace(/^./, (first) => first.toUpperCase()),
    () => "",
  );

/** Return the step that reports `error` to the application, unless the request itself is invalid. */
export async function decline(request: ProviderRequest, error: string): Promise<NextStep> {
  const response = await check(request);
  return redirect(request, response.error ? response : { error, state: request.parameters.state, iss: response.iss });
}

/** Prepare a login that counts as a new one for this request, and return the step that asks for it. */
export async function requireLogin(request: ProviderRequest, reason = ""): Promise<NextStep> {
  if (isSilent(request)) return decline(request, "login_required");
  // Errors are reported after the login. Redirecting earlier would help phishing (RFC 9700 section 4.11.2).
  const challenge = (await nullOnStatus(check(request), 400, 403, 404, 405))?.login_challenge;
  if (challenge) localStorage.setItem(LOGIN_CHALLENGE_KEY, challenge);
  return { kind: "log in", reason };
}

/** Submit an authorization request, and return what has to happen next. `confirmed` is the user's consent. */
export async function authorize(request: ProviderRequest, confirmed = false): Promise<NextStep> {
  const { path, namespace } = request;
  const requireLogout = async (reason: string): Promise<NextStep> =>
    isSilent(request) ? requireLogin(request) : { kind: "log out", reason };
  if (!session.token || session.mustChangePassword) return requireLogin(request);
  if (session.namespace !== namespace) return requireLogout("This application belongs to another namespace.");
  if (initialSession.token && initialSession.token !== session.token && !session.hasPastedToken) {
    // No later logout could reach it. If this fails, the account page still lists the session.
    await revokeLogin(initialSession).catch(() => {});
  }
  const lookUpToken = () =>
    nullIfDenied(apiRequest<{ entity_id: string; display_name: string }>("GET", "auth/token/lookup-self"));
  // These two values come last, so that the application's URL cannot supply them.
  const body = { ...request.body, confirmed, login_challenge: localStorage.getItem(LOGIN_CHALLENGE_KEY) ?? "" };
  let response: AuthorizationResponse;
  try {
    response = await send(path, body, { namespace });
  } catch (error) {
    if (!hasStatus(error, 403) || (!isSilent(request) && (await lookUpToken()))) throw error;
    return requireLogin(request); // the stored token has expired or was revoked
  }
  if (isSilent(request)) return redirect(request, response);
  switch (response.error) {
    case "login_required":
    case "max_age_violation":
      return requireLogin(request, "The application requires you to log in again.");
    case "consent_required":
    case "account_selection_required":
      return { kind: "confirm", username: (await lookUpToken())?.data.display_name ?? "" };
    case "unmet_authentication_requirements":
      localStorage.removeItem(LOGIN_CHALLENGE_KEY); // so that the next attempt asks for a new login
      return {
        kind: "denied",
        reason: `${response.error_description?.replace(/^./, (first) => first.toUpperCase())}.`,
      };
    case "access_denied":
      if ((await lookUpToken())?.data.entity_id === "")
        return requireLogout("The application needs your identity. Log in with a user account.");
  }
  return redirect(request, response);
}
