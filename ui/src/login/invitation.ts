// Invitations let a user choose their password. The link has only a token; the server resolves it to an account.

import { apiRequest, hasStatus } from "../api";

/** An invitation link is `#/invitation/TOKEN/NAMESPACE`. */
export const INVITATION_ROUTE = "invitation";

export interface Invitation {
  token: string;
  namespace: string;
}

export interface InvitedAccount {
  username: string;
  mount: string;
  namespace: string;
}

/** Split a route path of the form `TOKEN/NAMESPACE`. */
export function parseInvitation(path: string): Invitation {
  const [token = "", ...namespace] = path.split("/");
  return { token, namespace: namespace.join("/") };
}

/** Return an invitation's account without consuming the invitation, or null if it is invalid. */
export async function lookUpInvitation({ token, namespace }: Invitation): Promise<InvitedAccount | null> {
  try {
    return (await apiRequest<InvitedAccount>("POST", "identity/invitation/lookup", { token }, { token: "", namespace }))
      .data;
  } catch (error) {
    if (hasStatus(error, 400, 404)) return null;
    throw error;
  }
}

export const acceptInvitation = ({ token, namespace }: Invitation, password: string): Promise<unknown> =>
  apiRequest("POST", "identity/invitation/accept", { token, password }, { token: "", namespace });
