import type { JSX } from "preact";
import { routeHref } from "../router";
import { GUIDES_ROUTE } from "./guide";

/** Renders the link at the end of a guide, which returns to the list of guides. */
export function DoneButton(): JSX.Element {
  return (
    <p>
      <a class="button main" href={routeHref(GUIDES_ROUTE)}>
        Done
      </a>
    </p>
  );
}
