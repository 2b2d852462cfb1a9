// Explains 403 responses: either an ACL rule denied the request, or the token is no longer valid.

import { type ApiError, type Data, get, hasStatus } from "./api";
import { session } from "./session";

export interface AclDecision {
  allowed: boolean;
  rule: string;
  reason: string;
  policies: Record<string, string[]>;
}

const fetchDecision = (path: string, operation: string): Promise<AclDecision> =>
  get<AclDecision>(`sys/internal/ui/resultant-acl?${new URLSearchParams({ path, operation })}`);

/** Fetch the ACL decision behind a 403. Returns null if the ACL allows the request or the lookup fails. */
export async function explainDenial({ path, operation }: ApiError): Promise<AclDecision | null> {
  if (!session.token) return null;
  try {
    let decision = await fetchDecision(path, operation);
    if (decision.allowed && operation === "update") decision = await fetchDecision(path, "create");
    return decision.allowed ? null : decision;
  } catch {
    await endSessionIfTokenInvalid();
    return null;
  }
}

/** End the session, which shows the login page, if the token has expired or was revoked. */
export async function endSessionIfTokenInvalid(): Promise<void> {
  const { token } = session;
  // Every valid token may read this path.
  await get<Data>("sys/internal/ui/mounts").catch((error) => {
    const isCurrent = token && token === session.token; // The user may have logged out or in meanwhile.
    if (isCurrent && hasStatus(error, 403)) session.end("Your session has expired or was revoked. Log in again.");
  });
}
