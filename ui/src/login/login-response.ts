// Handles a login response, which either starts a session or requires MFA.

import type { ApiResponse } from "../api";
import type { RequestOptions } from "../passkeys/webauthn";
import { session } from "../session";
import { revokeLogin } from "./log-out";

export interface MfaFactor {
  id: string;
  type: string;
  name?: string;
  uses_passcode?: boolean;
  /** The user has no key for this method yet, and can set one up during the login. */
  self_enrollment_enabled?: boolean;
  /** The user has a passkey instead of an authenticator app. */
  recovery_codes_only?: boolean;
}

/** A login that awaits MFA. One factor from each list in `constraints` is required. */
export interface PendingMfaLogin {
  namespace: string;
  requestId: string;
  constraints: MfaFactor[][];
  mustChangePassword: boolean;
  /** Set if the user can use a passkey. `remaining` has the constraints that a passkey does not satisfy. */
  passkey?: { options: RequestOptions; remaining: MfaFactor[][] };
}

interface Auth {
  client_token?: string;
  mfa_requirement?: {
    mfa_request_id: string;
    mfa_constraints: Record<string, { any: MfaFactor[] }>;
    passkey?: { options: RequestOptions; constraints: string[] };
  };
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
    const { passkey, mfa_constraints: constraints } = requirement;
    const remaining = Object.entries(constraints).filter(([name]) => !passkey?.constraints.includes(name));
    return {
      namespace,
      requestId: requirement.mfa_request_id,
      constraints: Object.values(constraints).map((constraint) => constraint.any),
      mustChangePassword,
      passkey: passkey && { options: passkey.options, remaining: remaining.map(([, constraint]) => constraint.any) },
    };
  }
  if (!token) throw new Error("The server did not return a token.");
  session.begin(token, namespace, { mustChangePassword });
  return null;
}

/** Revoke the token of a login that has succeeded after the user cancelled it. */
export async function discardLoginResponse(response: ApiResponse, namespace: string): Promise<void> {
  const token = (response.auth as Auth | undefined)?.client_token;
  if (token) await revokeLogin({ token, namespace });
}
