// Invitations, with which a user chooses a password. A link has only a token: the server says whose account it is.

import { ask, isStatus } from "../api";

/** The address of an invitation is ``#/invitation/TOKEN/NAMESPACE``. */
export const INVITATION = "invitation";

export interface Invitation {
  token: string;
  namespace: string;
}

export interface Account {
  username: string;
  mount: string;
  namespace: string;
}

export function parseInvitation(path: string): Invitation {
  const [token = "", ...namespace] = path.split("/");
  return { token, namespace: namespace.join("/") };
}

/** The account of an invitation, or null if it is not valid. This does not use the invitation. */
export async function lookUp({ token, namespace }: Invitation): Promise<Account | null> {
  try {
    return (await ask<Account>("POST", "identity/invitation/lookup", { token }, { token: "", namespace })).data;
  } catch (error) {
    if (isStatus(error, 400, 404)) return null;
    throw error;
  }
}

export const accept = ({ token, namespace }: Invitation, password: string): Promise<unknown> =>
  ask("POST", "identity/invitation/accept", { token, password }, { token: "", namespace });
