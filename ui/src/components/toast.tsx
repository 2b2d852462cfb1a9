import { Undo2 } from "lucide-preact";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { hasStatus } from "../api";
import { reloadIfOutdated } from "../capabilities";
import { errorText } from "../error-text";
import { session } from "../session";
import { Button } from "./button";

const TOAST_EVENT = "caveau-said";
const TOAST_SECONDS = 6;
const UNDO_TOAST_SECONDS = 20;

interface ToastMessage {
  text: string;
  undo?: () => Promise<unknown>;
}

/** Show a temporary notification. If `undo` is given, it has an Undo button. */
export const showToast = (text: string, undo?: ToastMessage["undo"]): void =>
  void dispatchEvent(new CustomEvent<ToastMessage>(TOAST_EVENT, { detail: { text, undo } }));

/** Show a failed action's error as a toast. Also reload all queries if the page may be outdated. */
export function showErrorToast(error: Error): void {
  showToast(hasStatus(error, 403) ? "You no longer have permission to do this." : errorText(error));
  reloadIfOutdated(error);
}

/** Renders the latest message from `showToast` until it times out. */
export function Toast(): JSX.Element {
  const [{ text, undo }, setMessage] = useState<ToastMessage>({ text: "" });
  const elementRef = useRef<HTMLDivElement>(null);
  useEffect(() => {
    let timer = 0;
    const handleToast = (event: Event): void => {
      const { detail } = event as CustomEvent<ToastMessage>;
      setMessage(detail);
      clearTimeout(timer);
      timer = window.setTimeout(
        () => setMessage({ text: "" }),
        (detail.undo ? UNDO_TOAST_SECONDS : TOAST_SECONDS) * 1000,
      );
    };
    addEventListener(TOAST_EVENT, handleToast);
    return () => removeEventListener(TOAST_EVENT, handleToast);
  }, []);
  // A message can name a secret, so it must not stay on the login page. Undo must not act for another login.
  useEffect(
    () => session.subscribe(() => setMessage((shown) => (session.token && !shown.undo ? shown : { text: "" }))),
    [],
  );
  useLayoutEffect(() => {
    elementRef.current?.hidePopover?.(); // Older browsers lack popovers, and show the element anyway.
    elementRef.current?.showPopover?.(); // re-showing raises it above dialogs opened since
  }, [text]);
  const handleUndo = (): void => {
    setMessage({ text: "" });
    undo?.().catch(showErrorToast);
  };
  return (
    <div class="toasts" role="status" popover="manual" ref={elementRef}>
      {text ? (
        <div class="toast">
          {text}
          {undo ? <Button label="Undo" icon={Undo2} onClick={handleUndo} /> : null}
        </div>
      ) : null}
    </div>
  );
}
