import type { LucideIcon } from "lucide-preact";
import type { ButtonHTMLAttributes, JSX } from "preact";

export interface ButtonProps extends Omit<ButtonHTMLAttributes, "label" | "icon"> {
  label: string;
  icon?: LucideIcon;
  /** `main` is the primary action, at most one per page. `bare` has no border. */
  kind?: "main" | "danger" | "bare" | "bare danger";
  /** Show only the icon. The label becomes the tooltip and the accessible name. */
  iconOnly?: boolean;
  /** With `iconOnly`: a word from the label to show next to the icon, because touch screens have no tooltips. */
  caption?: string;
}

/** Renders a button with a label and an optional icon. It does not submit forms. */
export function Button({ label, icon: Icon, kind, iconOnly, caption, ...rest }: ButtonProps): JSX.Element {
  return (
    <button
      type="button"
      class={[kind, iconOnly && !caption && "icon-only"].filter(Boolean).join(" ")}
      title={iconOnly ? label : undefined}
      aria-label={iconOnly ? label : undefined}
      {...rest}
    >
      {Icon ? <Icon /> : null}
      {iconOnly ? caption : label}
    </button>
  );
}
