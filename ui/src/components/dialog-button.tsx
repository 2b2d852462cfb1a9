import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { Button, type ButtonProps } from "./button";
import { Dialog } from "./dialog";

interface Props extends Omit<ButtonProps, "children"> {
  /** The dialog's title. Defaults to the button's label. */
  heading?: string;
  /** Renders the dialog's content. */
  children: (close: () => void) => ComponentChildren;
}

/** Renders a button that opens a modal dialog. */
export function DialogButton({ heading, children, ...button }: Props): JSX.Element {
  const [open, setOpen] = useState(false);
  const close = (): void => setOpen(false);
  return (
    <>
      <Button {...button} onClick={() => setOpen(true)} />
      {open ? (
        <Dialog title={heading ?? button.label} onClose={close}>
          {children(close)}
        </Dialog>
      ) : null}
    </>
  );
}
