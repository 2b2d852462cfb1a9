import { apiRequest, hasStatus, nullIfDenied } from "../api";
import { showToast } from "../components/toast";
import { confirmDiscarding } from "../router";
import { session } from "../session";

const UNREACHABLE_PROMPT =
  "The server did not confirm the logout, so your session may still be valid. Log out on this device anyway? " +
  "To try again when you are connected, select Cancel.";
const NOT_REVOKED_NOTICE =
  "You are logged out on this device only. The session stays valid until it expires or is revoked.";

/**
 * End the session and revoke its token, unless it is a batch token or came from the token auth method, since other
 * clients may use that. `reason` is shown on the login page; without one, unsaved changes are confirmed first.
 * Returns false if the user has chosen to stay logged in.
 */
export async function logOut(reason = ""): Promise<boolean> {
  if (!reason && !confirmDiscarding()) return false;
  try {
    // One failure must not prevent the other revocation.
    await revokeLogin({ token: session.token, namespace: session.namespace }).finally(() => logOutOfApplications());
    session.end(reason);
  } catch (error) {
    // Without the token, there is no second attempt. After a denial, that would fail too.
    if (!hasStatus(error, 403) && !confirm(UNREACHABLE_PROMPT)) return false;
    session.end(reason);
    showToast(NOT_REVOKED_NOTICE);
  }
  return true;
}

/**
 * Revoke this browser's logins to protected applications, unless they are those of the user with the token `except`.
 * They outlive the session, so this needs no token.
 */
export async function logOutOfApplications(except?: { token: string; namespace: string }): Promise<void> {
  const body = except ? { keep_own: true } : {};
  await apiRequest("POST", "identity/oidc/browser/logout", body, except ?? { token: "", namespace: "" });
}

/** Revoke a token if it is a service token that came from a login. Throws if such a token may still be valid. */
export async function revokeLogin(login: { token: string; namespace: string }): Promise<void> {
  const read = <T>(path: string) => apiRequest<T>("GET", path, undefined, login);
  // Every valid token may read this path.
  if (!(await nullIfDenied(read("sys/internal/ui/mounts")))) return;
  const token = (await nullIfDenied(read<{ type: string; path: string }>("auth/token/lookup-self")))?.data;
  const isLogin = token ? token.type === "service" && !token.path.startsWith("auth/token/") : !session.hasPastedToken;
  if (isLogin) await apiRequest("POST", "auth/token/revoke-self", {}, login);
}
