import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren, HTMLAttributes, JSX } from "preact";
import { verbatim } from "../translation";

export interface ListItemProps {
  /** Defaults to the first letter of the name. */
  icon?: LucideIcon;
  name: string;
  /** Whether the name is the UI's own wording, which the browser may translate. */
  isTranslatable?: boolean;
  /** One line below the name. */
  subtitle?: ComponentChildren;
  /** Makes the row a link. */
  href?: string;
  /** Whether the row is the currently open item. */
  current?: boolean;
  /** Badges and buttons at the end of the row. */
  children?: ComponentChildren;
}

/** Renders a row of a `<ul class="list">`. */
export function ListItem(props: ListItemProps & Omit<HTMLAttributes<HTMLLIElement>, "icon">): JSX.Element {
  const { icon: Icon, name, isTranslatable, subtitle, href, current, children, ...rest } = props;
  const label = isTranslatable ? name : verbatim(name);
  const content = (
    <>
      <span class="tile" aria-hidden="true" translate={false}>
        {Icon ? <Icon /> : [...name][0]?.toUpperCase()}
      </span>
      <span class="names">
        <strong title={label}>{label}</strong>
        {subtitle ? <small title={typeof subtitle === "string" ? subtitle : undefined}>{subtitle}</small> : null}
      </span>
    </>
  );
  return (
    <li class="item" {...rest}>
      {href ? (
        <a href={href} aria-current={current ? "true" : undefined}>
          {content}
        </a>
      ) : (
        <div class="about">{content}</div>
      )}
      {children}
    </li>
  );
}
