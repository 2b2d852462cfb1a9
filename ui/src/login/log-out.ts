import { get, post } from "../api";
import { unsavedChangesPrompt } from "../router";
import { session } from "../session";

/**
 * End the session and revoke its token, unless it is a batch token or came from the token auth method, since other
 * clients may use that. `reason` is shown on the login page; without one, unsaved changes are confirmed first.
 */
export async function logOut(reason = ""): Promise<void> {
  const prompt = reason ? "" : unsavedChangesPrompt();
  if (prompt && !confirm(prompt)) return;
  try {
    const { type, path } = await get<{ type: string; path: string }>("auth/token/lookup-self");
    if (type === "service" && !path.startsWith("auth/token/")) await post("auth/token/revoke-self");
  } catch {
    // The token has expired, or may not revoke itself.
  } finally {
    session.end(reason);
  }
}
