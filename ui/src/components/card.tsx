import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";

interface Props {
  title: string;
  icon?: LucideIcon;
  /** Buttons next to the title. */
  actions?: ComponentChildren;
  children: ComponentChildren;
}

/** Renders a titled section of a page. */
export function Card({ title, icon: Icon, actions, children }: Props): JSX.Element {
  return (
    <section class="card">
      <header>
        {Icon ? <Icon /> : null}
        <h2>{title}</h2>
        {actions}
      </header>
      {children}
    </section>
  );
}
