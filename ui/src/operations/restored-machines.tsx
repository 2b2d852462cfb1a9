import type { JSX } from "preact";

/** What the owner must know about their hosts before they confirm a restore. */
export function RestoredMachines(): JSX.Element {
  return (
    <p class="quiet">
      Machines that joined after the snapshot must join again, and removed ones are back. The files of{" "}
      <code>caveau sync</code> stay, but offline copies do not, so save any newer values first.
    </p>
  );
}
