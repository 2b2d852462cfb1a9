import type { JSX } from "preact";
import { serverText } from "../translation";

/** Shows the server's warnings about a change. Screen readers announce new ones. */
export function WarningList({ warnings }: { warnings: string[] }): JSX.Element {
  return (
    <div aria-live="polite">
      {warnings.map((warning) => (
        <p key={warning}>
          <strong>{serverText(warning)}</strong>
        </p>
      ))}
    </div>
  );
}
