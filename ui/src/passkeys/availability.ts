// Determines whether passkeys work in this browser at this address, and explains why not.

import { apiRequest, nullOnStatus } from "../api";

export interface PasskeyStatus {
  enabled: boolean;
  /** The addresses at which passkeys work. */
  origins: string[];
}

/** The parts of the browser's state that decide whether it offers passkeys. */
export interface PageContext {
  origin: string;
  isSecure: boolean;
  hasWebAuthn: boolean;
}

const currentPage = (): PageContext => ({
  origin: location.origin,
  isSecure: window.isSecureContext,
  hasWebAuthn: "PublicKeyCredential" in window,
});

const PASSKEYS_OFF: PasskeyStatus = { enabled: false, origins: [] };

/** Fetch the status of a namespace, by default the session's. A server without the route has no passkeys. */
export async function fetchPasskeyStatus(namespace?: string): Promise<PasskeyStatus> {
  const request = apiRequest<PasskeyStatus>("GET", "identity/passkey/status", undefined, { token: "", namespace });
  return (await nullOnStatus(request, 403, 404))?.data ?? PASSKEYS_OFF;
}

/** Like `fetchPasskeyStatus`, for a page that only omits its offer of a passkey, so that a password still works. */
export const fetchPasskeyOffer = (namespace: string): Promise<PasskeyStatus> =>
  fetchPasskeyStatus(namespace).catch(() => PASSKEYS_OFF);

export const hasIpAddress = (url: string): boolean => /^(\[.*\]|[\d.]+)$/.test(new URL(url).hostname);

/** Return why browsers do not allow passkeys at the page's address, or "" if they do. */
export function addressProblem({ origin, isSecure }: PageContext = currentPage()): string {
  if (hasIpAddress(origin))
    return "Passkeys do not work at an IP address, because each passkey belongs to a host name.";
  return isSecure ? "" : "Passkeys need HTTPS, and this page was opened over HTTP.";
}

/** Return why passkeys cannot be used on the page, or "" if they can. */
export function unavailableReason({ enabled, origins }: PasskeyStatus, page: PageContext = currentPage()): string {
  const problem = addressProblem(page);
  if (!enabled) return `${problem} An administrator has not turned on passkeys for this server.`.trim();
  if (problem || !origins.includes(page.origin))
    return `${problem || "Passkeys are not set up for this address."} To use them, open ${origins.join(" or ")}.`;
  return page.hasWebAuthn ? "" : "This browser does not support passkeys.";
}
