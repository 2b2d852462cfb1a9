// The authorization endpoint for applications that use this server as their OIDC provider. It redirects the browser
// back to the application with an authorization code.

import { ApiError, apiRequest } from "../api";
import { currentPagePath } from "../base-url";
import { session } from "../session";

const AUTHORIZE_URL_PATTERN = /^\/ui\/vault\/((?:[^/]+\/)*)(identity\/oidc\/provider\/[^/]+\/authorize)\/?$/;

function tryParseUrl(url = ""): URL | null {
  try {
    return new URL(url);
  } catch {
    return null;
  }
}

/** An application's OIDC authorization request. */
export interface AuthorizationRequest {
  /** The provider's namespace, without a trailing slash. */
  namespace: string;
  path: string;
  parameters: Record<string, string>;
  /** The host or scheme of the redirect URI, for display. The server validates the URI. */
  application: string;
}

/** Parse the page's URL as an authorization request. Returns null if it is not one. */
export function currentAuthorizationRequest(): AuthorizationRequest | null {
  const [, namespace = "", path] = AUTHORIZE_URL_PATTERN.exec(currentPagePath()) ?? [];
  if (!path) return null;
  const parameters = Object.fromEntries(new URLSearchParams(location.search));
  const redirectUrl = tryParseUrl(parameters.redirect_uri);
  return {
    namespace: namespace.slice(0, -1),
    path,
    parameters,
    application: redirectUrl?.host || redirectUrl?.protocol || "",
  };
}

/** Errors for which the redirect URI is unverified, so that we must not redirect to it. */
const NON_REDIRECTABLE_ERRORS = ["invalid_client_id", "invalid_redirect_uri"];
const UNSAFE_PROTOCOLS = ["javascript:", "data:", "vbscript:", "blob:"];

interface AuthorizationResponse {
  code?: string;
  state?: string;
  error?: string;
  error_description?: string;
}

/** The current session cannot be used for this authorization request. */
export class ReauthenticationRequiredError extends Error {}

/**
 * Submit an authorization request, and return the redirect URL with the code or the OAuth error. Throws
 * ReauthenticationRequiredError if a new login is needed, and Error if redirecting would be unsafe.
 */
export async function authorize({ path, parameters, namespace }: AuthorizationRequest): Promise<string> {
  if (session.namespace !== namespace)
    throw new ReauthenticationRequiredError("This application belongs to another namespace.");
  const response = await apiRequest<AuthorizationResponse>("POST", path, parameters).then(
    ({ data }) => data,
    (error: ApiError): AuthorizationResponse => {
      if (!(error instanceof ApiError) || !error.data.error) throw error;
      return error.data;
    },
  );
  const { error = "", error_description: description = error } = response;
  if (error === "max_age_violation")
    throw new ReauthenticationRequiredError("The application requires you to log in again.");
  const lookup = await apiRequest<{ entity_id: string }>("GET", "auth/token/lookup-self").catch(() => null);
  if (error === "access_denied" && lookup?.data.entity_id === "") {
    throw new ReauthenticationRequiredError("The application needs your identity. Log in with a user account.");
  }
  const redirectUrl = tryParseUrl(parameters.redirect_uri);
  if (NON_REDIRECTABLE_ERRORS.includes(error) || !redirectUrl || UNSAFE_PROTOCOLS.includes(redirectUrl.protocol)) {
    throw new Error(`The application sent an invalid authorization request: ${description || "no redirect URI"}.`);
  }
  for (const [name, value] of Object.entries(response)) if (value) redirectUrl.searchParams.set(name, String(value));
  return redirectUrl.href;
}
