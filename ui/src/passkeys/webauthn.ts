// Calls the browser's WebAuthn API with the server's JSON options, and converts the results back to JSON.
// Browsers have functions for this conversion, but phones that are a few years old lack them.

import type { Data } from "../api";

interface Descriptor {
  id: string;
  type: "public-key";
}

export interface RequestOptions {
  challenge: string;
  allowCredentials: Descriptor[];
}

export interface CreationOptions extends Pick<PublicKeyCredentialCreationOptions, "rp" | "pubKeyCredParams"> {
  challenge: string;
  excludeCredentials: Descriptor[];
  user: { id: string; name: string; displayName: string };
}

const decode = (text: string): ArrayBuffer =>
  Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (char) => char.charCodeAt(0)).buffer;

const encode = (bytes: ArrayBuffer): string =>
  btoa(String.fromCharCode(...new Uint8Array(bytes)))
    .replaceAll("+", "-")
    .replaceAll("/", "_")
    .replaceAll("=", "");

const decodeId = <T extends { id: string }>(item: T): Omit<T, "id"> & { id: ArrayBuffer } => ({
  ...item,
  id: decode(item.id),
});

const ERROR_MESSAGES: Record<string, string> = {
  NotAllowedError:
    "The passkey prompt was cancelled or timed out, or this device has no passkey for this address. If the server's " +
    "name has changed, use your password or ask for a new invitation. If no prompt appeared, check that this " +
    "browser trusts the server's TLS certificate.",
  InvalidStateError: "This device already has a passkey for your account.",
  SecurityError: "The browser does not allow passkeys at this address.",
};

/** Wait for the user to finish the browser's prompt. Replaces the browser's errors with ones that users understand. */
async function prompt(request: Promise<Credential | null>): Promise<PublicKeyCredential> {
  const credential = await request.catch((error: Error) => {
    throw new Error(ERROR_MESSAGES[error.name] ?? error.message);
  });
  if (!credential) throw new Error(ERROR_MESSAGES.NotAllowedError);
  return credential as PublicKeyCredential;
}

const toJson = (credential: PublicKeyCredential, response: Data): Data => ({
  id: credential.id,
  rawId: encode(credential.rawId),
  type: credential.type,
  clientExtensionResults: credential.getClientExtensionResults(),
  response: { clientDataJSON: encode(credential.response.clientDataJSON), ...response },
});

/** Ask the user to sign the server's challenge with a passkey. */
export async function signWithPasskey(options: RequestOptions): Promise<Data> {
  const publicKey = {
    ...options,
    challenge: decode(options.challenge),
    allowCredentials: options.allowCredentials.map(decodeId),
  };
  const credential = await prompt(navigator.credentials.get({ publicKey }));
  const { authenticatorData, signature, userHandle } = credential.response as AuthenticatorAssertionResponse;
  return toJson(credential, {
    authenticatorData: encode(authenticatorData),
    signature: encode(signature),
    userHandle: userHandle && encode(userHandle),
  });
}

/** Ask the user to create a passkey. */
export async function createPasskey(options: CreationOptions): Promise<Data> {
  const publicKey = {
    ...options,
    challenge: decode(options.challenge),
    excludeCredentials: options.excludeCredentials.map(decodeId),
    user: decodeId(options.user),
  };
  const credential = await prompt(navigator.credentials.create({ publicKey }));
  const response = credential.response as AuthenticatorAttestationResponse;
  return toJson(credential, {
    attestationObject: encode(response.attestationObject),
    transports: response.getTransports?.() ?? [],
  });
}
