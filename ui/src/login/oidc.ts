// Login with the OIDC auth method: the browser is redirected to the provider and returns with a code.

import { apiRequest, encodePath } from "../api";
import { handleLoginResponse, type PendingMfaLogin } from "./login-response";

const PENDING_LOGIN_KEY = "caveau-oidc";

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

/**
 * Start an OIDC login. Normally this redirects to the provider and returns null. It returns an ExternalLogin instead if
 * the role uses polling, or if redirecting would discard unsaved input.
 */
export async function startOidcLogin(mount: string, role: string, namespace: string): Promise<ExternalLogin | null> {
  const returnUrl = location.pathname + location.search + location.hash;
  const pending: PendingOidcLogin = { mount, nonce: randomNonce(), namespace, place: returnUrl };
  const callbackUrl = `${location.origin}/ui/vault/auth/${encodePath(mount)}/oidc/callback`;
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
  localStorage.setItem(PENDING_LOGIN_KEY, JSON.stringify(pending));
  // The previous session's page is still mounted, and a redirect would discard its unsaved input.
  if (document.querySelector(".app"))
    return { ...pending, authUrl: data.auth_url, userCode: "", state: "", pollIntervalSeconds: 0 };
  location.assign(data.auth_url);
  return null;
}

/** Check whether the page was loaded as the provider's redirect target. */
export const isOidcCallback = (): boolean => /\/oidc\/callback$/.test(location.pathname);

/** Exchange the callback's code for a token and restore the URL. Returns the pending login if MFA is required. */
export async function finishOidcLogin(): Promise<PendingMfaLogin | null> {
  const params = new URLSearchParams(location.search);
  const pending = JSON.parse(localStorage.getItem(PENDING_LOGIN_KEY) ?? "null") as PendingOidcLogin | null;
  localStorage.removeItem(PENDING_LOGIN_KEY);
  history.replaceState(null, "", pending?.place ?? "/ui/");
  if (!pending)
    throw new Error("This login was started in another browser or has expired. Start again in this browser.");
  const providerError = params.get("error_description") ?? params.get("error");
  if (providerError) throw new Error(`The identity provider rejected the login: ${providerError}`);
  const query = new URLSearchParams({
    state: params.get("state") ?? "",
    code: params.get("code") ?? "",
    client_nonce: pending.nonce,
  });
  const path = `auth/${encodePath(pending.mount)}/oidc/callback?${query}`;
  return handleLoginResponse(
    await apiRequest("GET", path, undefined, { namespace: pending.namespace, token: "" }),
    pending.namespace,
  );
}

/** Poll once for an external login, and start the session. Rejects with "authorization_pending" until it completes. */
export async function pollOidcLogin({
  mount,
  nonce,
  namespace,
  state,
}: ExternalLogin): Promise<PendingMfaLogin | null> {
  const body = { state, client_nonce: nonce };
  return handleLoginResponse(
    await apiRequest("POST", `auth/${encodePath(mount)}/oidc/poll`, body, { namespace, token: "" }),
    namespace,
  );
}
