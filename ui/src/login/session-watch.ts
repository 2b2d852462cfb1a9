// A page keeps the secrets that it has loaded, so it must notice an expired or revoked session without the user's help.

import { endSessionIfTokenInvalid } from "../denials";
import { session } from "../session";

const CHECK_INTERVAL_SECONDS = 45;

/** Check the token regularly while the tab is visible, and when it becomes visible. Returns a function that stops. */
export function watchSession(): () => void {
  const check = (): void => {
    if (session.token && !document.hidden) void endSessionIfTokenInvalid();
  };
  const timer = setInterval(check, CHECK_INTERVAL_SECONDS * 1000);
  document.addEventListener("visibilitychange", check);
  return () => {
    clearInterval(timer);
    document.removeEventListener("visibilitychange", check);
  };
}
