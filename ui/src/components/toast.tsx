import { Undo2 } from "lucide-preact";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { hasStatus } from "../api";
import { reloadIfOutdated } from "../capabilities";
import { errorText } from "../error-text";
import { session } from "../session";
import { Button } from "./button";
import { Dialog } from "./dialog";
import { Form } from "./form";
import { WarningList } from "./warning-list";

const TOAST_EVENT = "caveau-said";
const TOAST_SECONDS = 6;
const UNDO_TOAST_SECONDS = 20;

interface ToastMessage {
  text: string;
  undo?: () => Promise<unknown>;
  /** Returns the warnings about what `undo` would do now, which the user must confirm. */
  previewUndo?: () => Promise<string[]>;
}

interface UndoQuestion extends ToastMessage {
  warnings: string[];
}

/** Show a temporary notification. If `undo` is given, it has an Undo button. */
export const showToast = (text: string, undo?: ToastMessage["undo"], previewUndo?: ToastMessage["previewUndo"]): void =>
  void dispatchEvent(new CustomEvent<ToastMessage>(TOAST_EVENT, { detail: { text, undo, previewUndo } }));

/** Show a failed action's error as a toast. Also reload all queries if the page may be outdated. */
export function showErrorToast(error: Error): void {
  showToast(hasStatus(error, 403) ? "You no longer have permission to do this." : errorText(error));
  reloadIfOutdated(error);
}

/** Renders the latest message from `showToast` until it times out. */
export function Toast(): JSX.Element {
  const [message, setMessage] = useState<ToastMessage>({ text: "" });
  const { text, undo } = message;
  const [question, setQuestion] = useState<UndoQuestion | null>(null);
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
  useEffect(() => session.subscribe(() => setQuestion(null)), []);
  useLayoutEffect(() => {
    elementRef.current?.hidePopover?.(); // Older browsers lack popovers, and show the element anyway.
    elementRef.current?.showPopover?.(); // re-showing raises it above dialogs opened since
  }, [text]);
  /** Run an undo, unless it has a warning that is not among the `confirmed` ones. */
  const tryUndo = async (pending: ToastMessage, confirmed: string[]): Promise<void> => {
    const warnings = (await pending.previewUndo?.()) ?? [];
    if (warnings.some((warning) => !confirmed.includes(warning))) return setQuestion({ ...pending, warnings });
    await pending.undo?.();
    setQuestion(null);
  };
  const closeQuestion = (): void => setQuestion(null);
  const handleUndo = (): void => {
    setMessage({ text: "" });
    tryUndo(message, []).catch(showErrorToast);
  };
  return (
    <>
      {question ? (
        <Dialog title="Undo" onClose={closeQuestion}>
          <Form
            submitLabel="Undo anyway"
            danger
            action={() => tryUndo(question, question.warnings)}
            onCancel={closeQuestion}
          >
            <WarningList warnings={question.warnings} />
          </Form>
        </Dialog>
      ) : null}
      <div class="toasts" role="status" popover="manual" ref={elementRef}>
        {text ? (
          <div class="toast">
            {text}
            {undo ? <Button label="Undo" icon={Undo2} onClick={handleUndo} /> : null}
          </div>
        ) : null}
      </div>
    </>
  );
}
