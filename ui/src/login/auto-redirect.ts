// Sends the user straight to the OIDC provider if an auth mount has the option `auto_redirect=true`.

import { session } from "../session";
import { type AuthMethod, requestedMethod } from "./methods";
import { isOidcCallback } from "./oidc";

const trimSlashes = (path: string): string => path.replace(/^\/+|\/+$/g, "");

const hadSessionOnLoad = Boolean(session.token);

/** A page that the provider has just redirected to never redirects back, because a failing login would loop. */
let isAllowed = !isOidcCallback();

/**
 * Return the method to log in with automatically, or undefined to show the form. It returns a method at most once per
 * page load. `logoutReason` is why the previous session ended, which is empty if the user logged out. In that case the
 * form is shown, because the provider would log the user in again immediately.
 *
 * Outside the root namespace, it returns a method only for the namespace that the user last used in this browser.
 * Otherwise the owner of any namespace could make a link to this server redirect to their own site.
 */
export function takeAutoRedirectMethod(
  methods: AuthMethod[],
  namespace: string,
  logoutReason: string,
): AuthMethod | undefined {
  const isKnownNamespace = ["", trimSlashes(session.namespace)].includes(trimSlashes(namespace));
  const mayRedirect = isAllowed && isKnownNamespace && (!hadSessionOnLoad || Boolean(logoutReason));
  isAllowed = false;
  const candidates = new URLSearchParams(location.search).has("with") ? [requestedMethod(methods)] : methods;
  return mayRedirect ? candidates.find((method) => method?.autoRedirect) : undefined;
}
