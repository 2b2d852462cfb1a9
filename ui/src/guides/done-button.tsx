import type { JSX } from "preact";
import { routeHref } from "../router";
import { GUIDES_ROUTE } from "./guide";

/** Renders the link at the end of a guide, which by default returns to the list of guides. */
export function DoneButton({ href = routeHref(GUIDES_ROUTE) }: { href?: string }): JSX.Element {
  return (
    <p>
      <a class="button main" href={href}>
        Done
      </a>
    </p>
  );
}
