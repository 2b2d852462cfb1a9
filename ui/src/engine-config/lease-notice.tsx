import type { JSX } from "preact";
import { session } from "../session";

/** Says that generated credentials are revoked with the token of this session. */
export function LeaseNotice(): JSX.Element {
  return (
    <p class="quiet">
      {session.hasPastedToken
        ? "These credentials are revoked when your token expires or is revoked."
        : "Logging out revokes these credentials."}{" "}
      An application should get its own, with its own login.
    </p>
  );
}
