// The name and the API paths of a userpass user.

/** A user of a userpass mount, whose path ends in a slash. */
export interface UserpassAccount {
  mount: string;
  name: string;
}

/** The attributes of a field for a new username. */
export const USERNAME_FIELD = {
  required: true,
  pattern: " *\\w([\\w.\\-]*\\w)? *",
  title: "Use letters and digits, with dots or hyphens between them.",
  hint: "Use letters and digits, with dots or hyphens between them.",
} as const;

export const userPath = ({ mount, name }: UserpassAccount): string => `auth/${mount}users/${name}`;
/** Return the API path at which users change their own password, given the old one. */
export const changePasswordPath = (login: UserpassAccount): string => `${userPath(login)}/change-password`;
