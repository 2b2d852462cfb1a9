// The server's routes for two-factor authentication (2FA). The server enforces all rules; the UI only shows them.

import { get, listWithInfo, nullIfDenied, nullOnStatus } from "../api";
import type { PasskeySummary } from "../passkeys/api";

export const MFA_SELF_PATH = "identity/mfa/self";

export interface MfaStatus {
  enabled: boolean;
  required: boolean;
  recovery_codes_remaining: number;
  /** The number of passkeys, and whether there is also an authenticator app. Missing for users without passkeys. */
  passkeys?: number;
  has_app?: boolean;
  /** Set if the user has no password, and no other way to log in. */
  passkey_only?: boolean;
  /** Only in the status of a single entity that has passkeys. */
  existing_passkeys?: PasskeySummary[];
}

export interface OwnMfaStatus extends MfaStatus {
  /** Whether the user can set up or change an authenticator. */
  available: boolean;
  unavailable_reason: string;
}

/** Fetch the user's MFA status. Null if that is denied, or the token has no entity in this namespace. */
export const fetchOwnMfaStatus = (): Promise<OwnMfaStatus | null> =>
  nullOnStatus(get<OwnMfaStatus>(`${MFA_SELF_PATH}/status`), 400, 403);

/** Fetch an entity's MFA status. Null if that is denied. */
export const fetchMfaStatus = (entityId: string): Promise<MfaStatus | null> =>
  nullIfDenied(get<MfaStatus>(`identity/mfa/status/${encodeURIComponent(entityId)}`));

/** Fetch all MFA statuses by entity ID. Empty if that is denied. */
export const listMfaStatuses = async (): Promise<Record<string, MfaStatus | undefined>> =>
  (await nullIfDenied(listWithInfo<MfaStatus>("identity/mfa/status")))?.key_info ?? {};
