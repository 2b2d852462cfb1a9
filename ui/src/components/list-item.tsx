import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";

export interface ListItemProps {
  /** Defaults to the first letter of the name. */
  icon?: LucideIcon;
  name: string;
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
export function ListItem(props: ListItemProps & Omit<JSX.HTMLAttributes<HTMLLIElement>, "icon">): JSX.Element {
  const { icon: Icon, name, subtitle, href, current, children, ...rest } = props;
  const content = (
    <>
      <span class="tile" aria-hidden="true">
        {Icon ? <Icon /> : [...name][0]?.toUpperCase()}
      </span>
      <span class="names">
        <strong title={name}>{name}</strong>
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
