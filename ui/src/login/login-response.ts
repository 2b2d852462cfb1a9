// Handles a login response, which either starts a session or requires MFA.

import type { ApiResponse } from "../api";
import { session } from "../session";

export interface MfaFactor {
  id: string;
  type: string;
  name?: string;
  uses_passcode?: boolean;
  /** The user has no key for this method yet, and can set one up during the login. */
  self_enrollment_enabled?: boolean;
}

/** A login that awaits MFA. One factor from each list in `constraints` is required. */
export interface PendingMfaLogin {
  namespace: string;
  requestId: string;
  constraints: MfaFactor[][];
  mustChangePassword: boolean;
}

interface Auth {
  client_token?: string;
  mfa_requirement?: { mfa_request_id: string; mfa_constraints: Record<string, { any: MfaFactor[] }> };
}

/**
 * Start the session and return null, or return the pending login if MFA is required. After MFA validation, pass the
 * original `pendingMfa` so that its must-change-password flag carries over.
 */
export function handleLoginResponse(
  response: ApiResponse,
  namespace: string,
  pendingMfa?: PendingMfaLogin,
): PendingMfaLogin | null {
  const { client_token: token, mfa_requirement: requirement } = (response.auth ?? {}) as Auth;
  const mustChangePassword = pendingMfa?.mustChangePassword ?? Boolean(response.data.must_change_password);
  if (requirement) {
    return {
      namespace,
      requestId: requirement.mfa_request_id,
      constraints: Object.values(requirement.mfa_constraints).map((constraint) => constraint.any),
      mustChangePassword,
    };
  }
  if (!token) throw new Error("The server did not return a token.");
  session.begin(token, namespace, { mustChangePassword });
  return null;
}
