// Creates userpass users and resets their passwords. The server does each in one operation.

import { post } from "../api";
import { listMounts, sysMountPath } from "../engines/mounts";
import type { PasskeySummary } from "../passkeys/api";
import type { GrantsByPath } from "./grants-api";
import type { Alias, Entity } from "./model";
import type { UserpassAccount } from "./userpass";

export interface NewUser {
  name: string;
  fullName: string;
  email: string;
  /** If empty, the user gets an invitation to choose one. */
  password: string;
  grants: GrantsByPath;
  /** Group IDs. */
  groups: string[];
}

/** The response to creating a user or resetting a password. */
export interface User {
  entity_id: string;
  username: string;
  namespace: string;
  /** Null if an administrator has chosen the password. */
  invitation: { token: string; expire_time: string } | null;
  /** The passkeys that remain after a reset, if there are any. */
  existing_passkeys?: PasskeySummary[];
  /** The steps without which the user cannot log in after a reset, if there are any. */
  still_needed?: { action: string }[];
}

export const CREATE_USER_PATH = "identity/user";

/** Return the API path of an operation on an entity, such as `offboard`. */
export const entityOperationPath = (id: string, operation: string): string => `identity/entity/id/${id}/${operation}`;

/** Create a user, and enable userpass if necessary. The route never replaces a user, and says what has the name. */
export async function createUser({ groups, fullName, email, ...user }: NewUser): Promise<User> {
  if (!(await listMounts("auth", "userpass")).length) {
    await post(sysMountPath("auth", "userpass"), {
      type: "userpass",
      description: "Name and password",
      config: { listing_visibility: "unauth" },
    });
  }
  return post<User>(CREATE_USER_PATH, {
    ...user,
    full_name: fullName || undefined,
    email: email || undefined,
    group_ids: groups,
  });
}

/** Replace a user's password and revoke their sessions. An empty password creates an invitation. */
export const resetPassword = ({ id }: Entity, alias: Alias, password: string, removePasskeys: boolean): Promise<User> =>
  post<User>(entityOperationPath(id, "reset-password"), {
    mount: toUserpassAccount(alias).mount,
    password,
    ...(removePasskeys ? { remove_passkeys: true } : {}),
  });

export const isUserpassAlias = ({ mount_type: type }: Alias): boolean => type === "userpass";

export const toUserpassAccount = ({ mount_path: path, name }: Alias): UserpassAccount => ({
  mount: path.replace(/^auth\//, ""),
  name,
});
