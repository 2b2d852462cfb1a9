// Gives logins an idle timeout by renewing the token with a short TTL while the user is active. This keeps abandoned
// sessions out of the session list, although the server's default TTL is 32 days.

import { ALL_WARNINGS, get, save } from "../api";
import { session } from "../session";

const IDLE_TIMEOUT_SECONDS = 12 * 3600;
const RENEW_INTERVAL_SECONDS = 600;
/** Stores the latest expiry of the leases created in this session, which would be revoked with its token. */
const LEASE_EXPIRY_KEY = "caveau-needed";

const nowSeconds = (): number => Date.now() / 1000;

/** Renew the token for the idle timeout or until its leases expire, whichever is later, up to its original TTL. */
async function renewToken(): Promise<void> {
  const token = await get<{ creation_ttl: number; renewable?: boolean }>("auth/token/lookup-self");
  if (!token.renewable) return;
  const neededSeconds = Math.max(
    IDLE_TIMEOUT_SECONDS,
    Number(localStorage.getItem(LEASE_EXPIRY_KEY) ?? 0) - nowSeconds(),
  );
  const increment = Math.ceil(Math.min(neededSeconds, token.creation_ttl));
  await save("auth/token/renew-self", { increment }, ALL_WARNINGS); // The user has not asked for this request.
}

/**
 * Keep the token valid for at least `seconds`, so that a lease it created is not revoked early. Ignores pasted tokens.
 */
export function extendSessionForLease(seconds: number): void {
  if (session.hasPastedToken) return;
  localStorage.setItem(
    LEASE_EXPIRY_KEY,
    String(Math.max(Number(localStorage.getItem(LEASE_EXPIRY_KEY) ?? 0), nowSeconds() + seconds)),
  );
  void renewToken().catch(() => {});
}

const ACTIVITY_EVENTS = ["pointerdown", "keydown"];

/** Renew the token now and on user activity, throttled. Returns a function that stops renewing. */
export function renewWhileActive(): () => void {
  if (session.hasPastedToken) return () => {}; // the creator of a pasted token controls its TTL
  let lastRenewal = 0;
  const handleActivity = (): void => {
    if (nowSeconds() - lastRenewal < RENEW_INTERVAL_SECONDS) return;
    lastRenewal = nowSeconds();
    void renewToken().catch(() => {}); // if policy denies renewal, the server's TTL applies
  };
  handleActivity();
  for (const eventName of ACTIVITY_EVENTS) addEventListener(eventName, handleActivity);
  return () => {
    for (const eventName of ACTIVITY_EVENTS) removeEventListener(eventName, handleActivity);
  };
}
