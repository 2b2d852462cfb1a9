import type { JSX } from "preact";
import { verbatim } from "../translation";

/** Warns an administrator who revokes a user's access that this does not reach the sessions of applications. */
export function ApplicationSessionsNotice({ name }: { name: string }): JSX.Element {
  return (
    <p>
      Applications such as Gitea keep their own sessions, so {verbatim(name)} may stay logged in to them. Revoke those
      sessions, or block the account, in each application.
    </p>
  );
}
