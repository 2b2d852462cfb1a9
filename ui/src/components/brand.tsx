import type { JSX } from "preact";
import mark from "../icon.svg";

/** Renders the product logo and name. */
export function Brand(): JSX.Element {
  return (
    <span class="brand">
      <img src={mark} alt="" width="28" height="28" />
      Caveau
    </span>
  );
}
