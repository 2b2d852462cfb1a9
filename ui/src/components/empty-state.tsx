import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";

interface Props {
  icon: LucideIcon;
  title: string;
  /** Explains what would appear here and what it is for. */
  text?: ComponentChildren;
  /** Buttons or links for the next step. */
  children?: ComponentChildren;
}

/** Renders a placeholder for a page or list without content. */
export function EmptyState({ icon: Icon, title, text, children }: Props): JSX.Element {
  return (
    <div class="empty">
      <Icon />
      <h2>{title}</h2>
      {text ? <p>{text}</p> : null}
      {children ? <div class="buttons">{children}</div> : null}
    </div>
  );
}
