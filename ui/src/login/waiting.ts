// What a login leads to: a session, or a second factor.

import type { Answer } from "../api";
import { session } from "../session";

export interface Factor {
  id: string;
  type: string;
  name?: string;
  uses_passcode?: boolean;
  /** The user has no key for this method yet, and can set one up during the login. */
  self_enrollment_enabled?: boolean;
}

/** A login that waits for a second factor. Of each list in ``constraints``, one factor is needed. */
export interface Waiting {
  namespace: string;
  request: string;
  constraints: Factor[][];
  mustChangePassword: boolean;
}

interface Auth {
  client_token?: string;
  mfa_requirement?: { mfa_request_id: string; mfa_constraints: Record<string, { any: Factor[] }> };
}

/** Begin the session of a login, unless it waits for a second factor. ``before``: the login that has waited for one. */
export function begin(answer: Answer, namespace: string, before?: Waiting): Waiting | null {
  const { client_token: token, mfa_requirement: needed } = (answer.auth ?? {}) as Auth;
  const mustChangePassword = before?.mustChangePassword ?? Boolean(answer.data.must_change_password);
  if (needed) {
    return {
      namespace,
      request: needed.mfa_request_id,
      constraints: Object.values(needed.mfa_constraints).map((each) => each.any),
      mustChangePassword,
    };
  }
  if (!token) throw new Error("The server did not give a token.");
  session.begin(token, namespace, { mustChangePassword });
  return null;
}
