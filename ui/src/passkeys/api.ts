// The server's routes for passkeys. The server enforces all rules; the UI only shows them.

import { apiRequest, type Data, get, hasStatus, nullOnStatus, post } from "../api";
import { handleLoginResponse, type PendingMfaLogin } from "../login/login-response";
import { type RequestOptions, signWithPasskey } from "./webauthn";

export const OWN_PASSKEYS_PATH = "identity/mfa/self/passkeys";

export interface PasskeySummary {
  id: string;
  name: string;
  creation_time: string;
  last_use_time: string | null;
}

export interface Passkey extends PasskeySummary {
  /** Whether it can replace the password. Otherwise it is only a second factor. */
  passwordless: boolean;
  /** False if passkeys have since been turned off, or moved to another domain. */
  usable: boolean;
}

export interface OwnPasskeys {
  passkeys: Passkey[];
  /** Whether the user chose a passkey instead of a password. */
  passkey_only: boolean;
  /** What the user must enter to confirm a change without a passkey. */
  password_required: boolean;
  code_required: boolean;
  unavailable_reason: string;
}

/** Fetch the user's passkeys. Null if that is denied, or the token has no entity in this namespace. */
export const fetchOwnPasskeys = (): Promise<OwnPasskeys | null> =>
  nullOnStatus(get<OwnPasskeys>(OWN_PASSKEYS_PATH), 400, 403);

/** Ask the user to confirm a change with a passkey. Returns the request parameter that proves it. */
export const confirmWithPasskey = async (): Promise<Data> => ({
  current_passkey: await signWithPasskey(await post<RequestOptions>(`${OWN_PASSKEYS_PATH}/challenge`)),
});

/** Log in with a passkey and start the session. Returns the pending login instead if another factor is required. */
export async function logInWithPasskey(namespace: string): Promise<PendingMfaLogin | null> {
  const anonymous = { token: "", namespace };
  const { data: options } = await apiRequest<RequestOptions>("POST", "identity/passkey/challenge", {}, anonymous);
  const credential = await signWithPasskey(options);
  const response = await apiRequest("POST", "identity/passkey/login", { credential }, anonymous).catch((error) => {
    if (hasStatus(error, 403)) throw new Error("Your account is locked or disabled. Ask an administrator.");
    if (!hasStatus(error, 400)) throw error;
    throw new Error(
      "This passkey was not accepted. It may have been removed, or your password may have been reset. " +
        "Try again, or log in with your password. If you have none, ask an administrator for a new invitation.",
    );
  });
  return handleLoginResponse(response, namespace);
}
