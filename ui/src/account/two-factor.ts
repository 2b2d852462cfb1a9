// The server's routes for two-factor authentication (2FA). The server enforces all rules; the UI only shows them.

import { get, listed } from "../api";

export const SELF = "identity/mfa/self";

export interface Status {
  enabled: boolean;
  required: boolean;
  recovery_codes_remaining: number;
}

export interface OwnStatus extends Status {
  /** Whether the user can set up or change an authenticator. */
  available: boolean;
  unavailable_reason: string;
}

/** Null if the token has no entity in this namespace, or a policy denies the route. */
export const ownStatus = (): Promise<OwnStatus | null> => get<OwnStatus>(`${SELF}/status`).catch(() => null);

/** Null if the token may not read it. */
export const statusOf = (entityId: string): Promise<Status | null> =>
  get<Status>(`identity/mfa/status/${encodeURIComponent(entityId)}`).catch(() => null);

/** By entity id. Empty if the token may not list them. */
export const allStatuses = async (): Promise<Record<string, Status | undefined>> =>
  (await listed<Status>("identity/mfa/status").catch(() => null))?.key_info ?? {};
