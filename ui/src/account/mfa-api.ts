// The server's routes for two-factor authentication (2FA). The server enforces all rules; the UI only shows them.

import { get, listWithInfo } from "../api";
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

/** Fetch the user's MFA status. Null on any error, such as a token without an entity in this namespace. */
export const fetchOwnMfaStatus = (): Promise<OwnMfaStatus | null> =>
  get<OwnMfaStatus>(`${MFA_SELF_PATH}/status`).catch(() => null);

/** Fetch an entity's MFA status. Null on any error, such as a 403. */
export const fetchMfaStatus = (entityId: string): Promise<MfaStatus | null> =>
  get<MfaStatus>(`identity/mfa/status/${encodeURIComponent(entityId)}`).catch(() => null);

/** Fetch all MFA statuses by entity ID. Empty on any error, such as a 403. */
export const listMfaStatuses = async (): Promise<Record<string, MfaStatus | undefined>> =>
  (await listWithInfo<MfaStatus>("identity/mfa/status").catch(() => null))?.key_info ?? {};
