// Adds people who log in with a password, and resets passwords. The server does each in one operation.

import { post } from "../api";
import { mounts, settingsPath } from "../engines/mounts";
import type { Levels } from "./access";
import type { Login } from "./own-login";
import type { Alias, Entity } from "./records";

export interface Person {
  name: string;
  /** Without one, they choose it with an invitation. */
  password: string;
  grants: Levels;
  /** Ids of groups. */
  groups: string[];
}

/** The response to adding a person or resetting a password. */
export interface User {
  entity_id: string;
  username: string;
  namespace: string;
  /** Null if an administrator has chosen the password. */
  invitation: { token: string; expire_time: string } | null;
}

export const ADD_PERSON = "identity/user";

/** The path of an operation on an entity, such as ``offboard``. */
export const operationPath = (id: string, operation: string): string => `identity/entity/id/${id}/${operation}`;

/** Add a person, and enable userpass first if necessary. Fails if somebody has the name. */
export async function addPerson({ groups, ...person }: Person): Promise<User> {
  if (!(await mounts("auth", "userpass")).length) {
    await post(settingsPath("auth", "userpass"), {
      type: "userpass",
      description: "Name and password",
      config: { listing_visibility: "unauth" },
    });
  }
  return post<User>(ADD_PERSON, { ...person, group_ids: groups });
}

/** Replace a password, and revoke the person's sessions. */
export const resetPassword = ({ id }: Entity, alias: Alias, password: string): Promise<User> =>
  post<User>(operationPath(id, "reset-password"), { mount: loginOf(alias).mount, password });

/** Whether a person logs in with a password that this server has. */
export const hasPassword = ({ mount_type: type }: Alias): boolean => type === "userpass";

export const loginOf = ({ mount_path: path, name }: Alias): Login => ({ mount: path.replace(/^auth\//, ""), name });
