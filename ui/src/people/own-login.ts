// The API paths of a userpass user.

/** A user of a userpass mount, whose path ends in a slash. */
export interface Login {
  mount: string;
  name: string;
}

export const userPath = ({ mount, name }: Login): string => `auth/${mount}users/${name}`;
/** Where people change their own password, for which they need the old one. */
export const passwordPath = (login: Login): string => `${userPath(login)}/change-password`;
