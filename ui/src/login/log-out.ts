import { apiRequest } from "../api";
import { unsavedChangesPrompt } from "../router";
import { session } from "../session";

/**
 * End the session and revoke its token, unless it is a batch token or came from the token auth method, since other
 * clients may use that. `reason` is shown on the login page; without one, unsaved changes are confirmed first.
 */
export async function logOut(reason = ""): Promise<void> {
  const prompt = reason ? "" : unsavedChangesPrompt();
  if (prompt && !confirm(prompt)) return;
  await revokeLogin({ token: session.token, namespace: session.namespace });
  session.end(reason);
}

/** Revoke a token if it is a service token that came from a login. */
export async function revokeLogin(login: { token: string; namespace: string }): Promise<void> {
  try {
    const { data } = await apiRequest<{ type: string; path: string }>(
      "GET",
      "auth/token/lookup-self",
      undefined,
      login,
    );
    if (data.type === "service" && !data.path.startsWith("auth/token/"))
      await apiRequest("POST", "auth/token/revoke-self", {}, login);
  } catch {
    // The token has expired, or may not revoke itself.
  }
}
