import type { JSX } from "preact";
import { errorText } from "../error-text";
import { useStore } from "../store";
import { Button } from "./button";
import { unhandledFailures } from "./use-query";

/** Says that a page is incomplete, so that a part which has failed to load does not pass for an empty one. */
export function LoadFailures(): JSX.Element | null {
  const failures = useStore(unhandledFailures);
  const reasons = new Set(failures.map(({ error }) => errorText(error)));
  return failures.length ? (
    <div class="problem" role="alert">
      <p>Part of this page could not be loaded. {[...reasons].join(" ")}</p>
      <Button label="Load again" onClick={() => failures.forEach(({ reload }) => reload())} />
    </div>
  ) : null;
}
