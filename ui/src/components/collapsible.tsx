import type { ComponentChildren, JSX } from "preact";

interface Props {
  label: string;
  /** Whether it is initially expanded. */
  open?: boolean;
  children: ComponentChildren;
}

/** Renders a collapsible section. */
export function Collapsible({ label, open, children }: Props): JSX.Element {
  return (
    <details open={open}>
      <summary>{label}</summary>
      {children}
    </details>
  );
}
