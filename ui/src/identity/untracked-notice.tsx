import type { JSX } from "preact";

/** Says what no revocation of a user or machine can reach. */
export function UntrackedNotice(): JSX.Element {
  return (
    <p class="quiet">
      Secrets that were already read stay known. Certificates and credentials that were created for others stay valid.
      After a theft, look for them in the audit log.
    </p>
  );
}
