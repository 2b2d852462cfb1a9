import { X } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { currentPrompts } from "../router";
import { session } from "../session";
import { Button } from "./button";
import { LoadFailures } from "./load-failures";
import { ServerWarnings } from "./server-warnings";

interface Props {
  title: string;
  onClose: () => void;
  children: ComponentChildren;
}

/** Ask for confirmation if a form of the dialog is waiting for its result, which may be shown only once. */
export const mayCloseDialog = (dialog?: Element | null): boolean =>
  !dialog?.querySelector("form[aria-busy=true]") ||
  confirm("This action is still running, and closing the dialog does not stop it. Close without seeing the result?");

/**
 * Renders a modal dialog, which is open while mounted. Escape and the close button call `onClose`, after confirmation
 * if the dialog has unsaved changes.
 */
export function Dialog({ title, onClose, children }: Props): JSX.Element {
  const elementRef = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const [promptsOnOpen] = useState(currentPrompts); // closing does not discard changes on the page behind
  const isHiddenForLogin = useRef(false);
  const handleClose = (): void => {
    if (isHiddenForLogin.current) return;
    const prompt = currentPrompts()
      .filter((each) => !promptsOnOpen.includes(each))
      .at(-1);
    if (prompt ? confirm(prompt.message) : mayCloseDialog(elementRef.current)) onClose();
    else elementRef.current?.showModal(); // browsers do not let us cancel a second Escape
  };
  useLayoutEffect(() => {
    const previousFocus = document.activeElement;
    elementRef.current?.showModal();
    elementRef.current?.focus(); // an `autofocus` field takes the focus afterwards
    // Hide the dialog while logged out, because it would block the login form.
    const unsubscribe = session.subscribe(() => {
      isHiddenForLogin.current = !session.token;
      if (!session.token) elementRef.current?.close();
      else if (!elementRef.current?.open) elementRef.current?.showModal();
    });
    return () => {
      unsubscribe();
      // The page is inert until the dialog is gone.
      queueMicrotask(() => (previousFocus as HTMLElement | null)?.focus());
    };
  }, []);
  return (
    <dialog ref={elementRef} tabIndex={-1} aria-labelledby={titleId} onClose={handleClose}>
      <header>
        <h2 id={titleId}>{title}</h2>
        <Button label="Close" icon={X} iconOnly kind="bare" onClick={() => elementRef.current?.close()} />
      </header>
      <ServerWarnings onlyNew />
      <LoadFailures />
      {children}
    </dialog>
  );
}
