import type { JSX } from "preact";

/** What the owner must know before they confirm a restore. */
export function RestoreEffects(): JSX.Element {
  return (
    <>
      <p>
        Users, tokens and certificates that were revoked after the snapshot become valid again. Revoke them once more
        afterwards.
      </p>
      <p class="quiet">
        Machines that joined after the snapshot must join again, and removed ones are back. The files of{" "}
        <code>caveau sync</code> stay. A host deletes its offline copy of a secret that the snapshot lacks or denies it,
        so save those values first.
      </p>
    </>
  );
}
