// Login with the OIDC auth method: the browser is redirected to the provider and returns with a code.

import { apiRequest, type ApiResponse, encodePath } from "../api";
import { BASE_URL, currentPagePath } from "../base-url";
import { handleLoginResponse, type PendingMfaLogin } from "./login-response";

/** Pending logins are stored under this prefix plus their OAuth state, because several tabs may each start one. */
const PENDING_LOGIN_PREFIX = "caveau-oidc ";
const MAX_PENDING_LOGINS = 20;

interface PendingOidcLogin {
  mount: string;
  nonce: string;
  namespace: string;
  /** The URL to return to after the login. */
  place: string;
}

/**
 * A login that the user completes in another window or on another device. With a `state`, this page polls for the
 * result. Without one, the other window runs this UI and shares its session through localStorage.
 */
export interface ExternalLogin extends PendingOidcLogin {
  authUrl: string;
  userCode: string;
  state: string;
  pollIntervalSeconds: number;
}

interface AuthUrlResponse {
  auth_url: string;
  state?: string;
  user_code?: string;
  poll_interval?: string;
}

// Generate a random hex string. `crypto.randomUUID` is only available in secure contexts.
const randomNonce = (): string =>
  Array.from(crypto.getRandomValues(new Uint8Array(24)), (byte) => byte.toString(16).padStart(2, "0")).join("");

const isHttpUrl = (url: string): boolean => /^https?:\/\//i.test(url);

/** Store a login until the provider redirects back. Abandoned logins are removed once there are too many. */
function savePendingLogin(authUrl: string, pending: PendingOidcLogin): void {
  const keys = Object.keys(localStorage).filter((key) => key.startsWith(PENDING_LOGIN_PREFIX));
  if (keys.length >= MAX_PENDING_LOGINS) keys.forEach((key) => localStorage.removeItem(key));
  localStorage.setItem(PENDING_LOGIN_PREFIX + new URL(authUrl).searchParams.get("state"), JSON.stringify(pending));
}

/**
 * Start an OIDC login. Normally this redirects to the provider and returns null. It returns an ExternalLogin instead if
 * the role uses polling, or if redirecting would discard unsaved input. With `replace`, the provider
 * replaces this page in the history, so that the Back button does not return to a page that redirects again.
 */
export async function startOidcLogin(
  mount: string,
  role: string,
  namespace: string,
  { replace = false } = {},
): Promise<ExternalLogin | null> {
  const returnUrl = location.origin + location.pathname + location.search + location.hash;
  const pending: PendingOidcLogin = { mount, nonce: randomNonce(), namespace, place: returnUrl };
  const callbackUrl = `${BASE_URL}/ui/vault/auth/${encodePath(mount)}/oidc/callback`;
  const body = { role, redirect_uri: callbackUrl, client_nonce: pending.nonce };
  const { data } = await apiRequest<AuthUrlResponse>("POST", `auth/${encodePath(mount)}/oidc/auth_url`, body, {
    namespace,
    token: "",
  });
  if (!isHttpUrl(data.auth_url)) throw new Error(`Add ${callbackUrl} to the role's allowed_redirect_uris.`);
  if (data.state) {
    return {
      ...pending,
      authUrl: data.auth_url,
      userCode: data.user_code ?? "",
      state: data.state,
      pollIntervalSeconds: Number(data.poll_interval) || 5,
    };
  }
  savePendingLogin(data.auth_url, pending);
  // The previous session's page is still mounted, and a redirect would discard its unsaved input.
  if (document.querySelector(".app"))
    return { ...pending, authUrl: data.auth_url, userCode: "", state: "", pollIntervalSeconds: 0 };
  if (replace) location.replace(data.auth_url);
  else location.assign(data.auth_url);
  return null;
}

/** Check whether the page was loaded as the provider's redirect target. */
export const isOidcCallback = (): boolean => /\/oidc\/callback$/.test(location.pathname);

/** Exchange the callback's code for a token and restore the URL. Returns the pending login if MFA is required. */
export async function finishOidcLogin(): Promise<PendingMfaLogin | null> {
  const params = new URLSearchParams(location.search);
  const callbackPath = currentPagePath();
  const storageKey = PENDING_LOGIN_PREFIX + params.get("state");
  const pending = JSON.parse(localStorage.getItem(storageKey) ?? "null") as PendingOidcLogin | null;
  localStorage.removeItem(storageKey);
  history.replaceState(null, "", pending?.place ?? `${BASE_URL}/ui/`);
  dispatchEvent(new HashChangeEvent("hashchange")); // the router does not notice replaceState
  if (!pending)
    throw new Error("This login was started in another browser or has expired. Start again in this browser.");
  // A malicious provider can send the user on to another mount's provider, in order to receive that provider's code
  // (RFC 9700 section 4.4). Mounts in different namespaces can share a callback URL, so the server also checks `iss`.
  if (decodeURIComponent(callbackPath) !== `/ui/vault/auth/${pending.mount}/oidc/callback`)
    throw new Error("The response is for a different auth method than the one that started this login.");
  const providerError = params.get("error_description") ?? params.get("error");
  if (providerError) throw new Error(`The identity provider rejected the login: ${providerError}`);
  const query = new URLSearchParams({
    state: params.get("state") ?? "",
    code: params.get("code") ?? "",
    client_nonce: pending.nonce,
  });
  const issuer = params.get("iss");
  if (issuer) query.set("iss", issuer);
  const path = `auth/${encodePath(pending.mount)}/oidc/callback?${query}`;
  return handleLoginResponse(
    await apiRequest("GET", path, undefined, { namespace: pending.namespace, token: "" }),
    pending.namespace,
  );
}

/** Poll once for an external login. Rejects with "authorization_pending" until it completes. */
export function pollOidcLogin({ mount, nonce, namespace, state }: ExternalLogin): Promise<ApiResponse> {
  const body = { state, client_nonce: nonce };
  return apiRequest("POST", `auth/${encodePath(mount)}/oidc/poll`, body, { namespace, token: "" });
}
