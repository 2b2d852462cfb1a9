import { Copy, Eye, EyeOff } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { Button } from "./button";
import { copyToClipboard } from "./clipboard";

/** Longer values may scroll, so they must be focusable. */
const SCROLLABLE_LENGTH = 500;

interface Props {
  /** Additional buttons. */
  children?: ComponentChildren;
  value: string;
  label: string;
  initiallyVisible?: boolean;
  alwaysVisible?: boolean;
}

/** Renders a masked value with buttons to reveal and copy it, or "empty" if there is no value. */
export function MaskedValue({
  value,
  label,
  initiallyVisible = false,
  alwaysVisible = false,
  children,
}: Props): JSX.Element {
  const [revealed, setRevealed] = useState(initiallyVisible);
  const visible = revealed || alwaysVisible;
  if (!value) {
    return (
      <span class="hidden-value">
        <span class="quiet">empty</span>
        {children}
      </span>
    );
  }
  return (
    <span class="hidden-value">
      <code tabIndex={visible && value.length > SCROLLABLE_LENGTH ? 0 : undefined}>
        {visible ? value : "••••••••••"}
      </code>
      {alwaysVisible ? null : (
        <Button
          label={`${visible ? "Hide" : "Show"} ${label}`}
          icon={visible ? EyeOff : Eye}
          iconOnly
          kind="bare"
          onClick={() => setRevealed(!visible)}
        />
      )}
      {children}
      <Button
        label={`Copy ${label}`}
        icon={Copy}
        iconOnly
        kind="bare"
        onClick={() => void copyToClipboard(value, label)}
      />
    </span>
  );
}
