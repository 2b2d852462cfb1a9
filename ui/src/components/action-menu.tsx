import { Ellipsis } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import "./action-menu.css";
import { Button } from "./button";

/** Renders a button that reveals the buttons in `children`. They stay mounted, so their dialogs stay open. */
export function ActionMenu({ label, children }: { label: string; children: ComponentChildren }): JSX.Element {
  const [open, setOpen] = useState(false);
  const elementRef = useRef<HTMLDivElement>(null);
  const close = (): void => {
    if (!open) return;
    elementRef.current?.querySelector("button")?.focus(); // a dialog returns the focus here
    setOpen(false);
  };
  useEffect(() => {
    const closeIfOutside = ({ target }: Event): void => {
      if (!elementRef.current?.contains(target as Node)) setOpen(false);
    };
    // Not on `focusin`: Safari gives the focus to the page when a button in the menu is pressed.
    const events = ["pointerdown", "keyup"];
    events.forEach((name) => addEventListener(name, closeIfOutside));
    return () => events.forEach((name) => removeEventListener(name, closeIfOutside));
  }, []);
  return (
    <div class="action-menu" ref={elementRef} onKeyDown={({ key }) => key === "Escape" && close()}>
      <Button label={label} icon={Ellipsis} aria-expanded={open} onClick={() => setOpen(!open)} />
      <div onClickCapture={close}>{children}</div>
    </div>
  );
}
