// Sends the user straight to the OIDC provider if an auth mount has the option `auto_redirect=true`.

import { session } from "../session";
import { type AuthMethod, requestedMethod } from "./methods";
import { isOidcCallback } from "./oidc";

const hadSessionOnLoad = Boolean(session.token);

/** A page that the provider has just redirected to never redirects back, because a failing login would loop. */
let isAllowed = !isOidcCallback();

/**
 * Return the method to log in with automatically, or undefined to show the form. It returns a method at most once per
 * page load. `logoutReason` is why the previous session ended, which is empty if the user logged out. In that case the
 * form is shown, because the provider would log the user in again immediately.
 */
export function takeAutoRedirectMethod(methods: AuthMethod[], logoutReason: string): AuthMethod | undefined {
  const mayRedirect = isAllowed && (!hadSessionOnLoad || Boolean(logoutReason));
  isAllowed = false;
  const candidates = new URLSearchParams(location.search).has("with") ? [requestedMethod(methods)] : methods;
  return mayRedirect ? candidates.find((method) => method?.autoRedirect) : undefined;
}
