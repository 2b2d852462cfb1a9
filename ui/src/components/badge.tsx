import type { ComponentChildren, JSX } from "preact";

/** Renders a short status label. */
export function Badge(props: { kind?: "good" | "soon" | "bad"; children: ComponentChildren }): JSX.Element {
  return <span class={`badge ${props.kind ?? ""}`}>{props.children}</span>;
}
