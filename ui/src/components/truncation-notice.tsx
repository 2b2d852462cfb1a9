import type { JSX } from "preact";

/** The maximum number of rows in a list that is not virtualized. */
export const MAX_ROWS = 200;

/** Renders "Showing the first N of M" if `total` exceeds MAX_ROWS. */
export function TruncationNotice({ total }: { total: number }): JSX.Element | null {
  return total > MAX_ROWS ? (
    <p class="quiet">
      Showing the first {MAX_ROWS} of {total}.
    </p>
  ) : null;
}
