import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { outdatesPage, reloadIfOutdated } from "../capabilities";
import { session } from "../session";
import { Button } from "./button";
import { mayCloseDialog } from "./dialog";
import { EditConflictError } from "./draft";
import { ErrorMessage } from "./error-message";
import { clearInvalid, markInvalid, markRejectedFields } from "./invalid-fields";
import { useHeldPage } from "./shown-once";

interface Props {
  /** Called on submit with the values of the named fields. */
  action: (fields: FormData) => Promise<unknown>;
  submitLabel: string;
  danger?: boolean;
  /** Style the submit button as a secondary action. */
  secondary?: boolean;
  /** Hide the submit button, for example because the token lacks the capability. */
  hideSubmit?: boolean;
  /** If set, the form has a cancel button. */
  onCancel?: () => void;
  cancelLabel?: string;
  /** Additional buttons, which share the form's busy state and error display. */
  extraActions?: { label: string; icon?: LucideIcon; action: () => Promise<unknown> }[];
  children?: ComponentChildren;
}

/** Renders a form that disables its buttons while `action` runs, and shows its error until the next input. */
export function Form(props: Props): JSX.Element {
  const {
    action,
    submitLabel,
    danger,
    secondary,
    hideSubmit,
    onCancel,
    cancelLabel = "Cancel",
    extraActions = [],
    children,
  } = props;
  const [error, setError] = useState<Error | null>(null);
  const [busy, setBusy] = useState(false);
  const [isDirty, setIsDirty] = useState(false);
  useHeldPage(busy);
  const formRef = useRef<HTMLFormElement>(null);
  const outdatingError = useRef<unknown>(null);
  useEffect(() => () => reloadIfOutdated(outdatingError.current), []); // on unmount, after the user has seen the error
  useEffect(() => session.subscribe(() => setError(null)), []); // the error may not apply after a new login
  const run = async (task: () => Promise<unknown>): Promise<void> => {
    setBusy(true);
    clearInvalid(formRef.current);
    setError(null);
    try {
      await task();
      outdatingError.current = null;
      setIsDirty(false);
    } catch (caught) {
      if (outdatesPage(caught)) outdatingError.current = caught;
      setError(caught as Error);
      markRejectedFields(formRef.current, caught as Error);
    } finally {
      setBusy(false);
    }
  };
  const handleSubmit = (event: Event): void => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    void run(() => action(fields));
  };
  const handleInput = (): void => {
    setError(null);
    setIsDirty(true);
    clearInvalid(formRef.current);
  };
  return (
    <form
      ref={formRef}
      onInvalidCapture={(event) => markInvalid(event.target as Element)}
      onSubmit={handleSubmit}
      onInput={handleInput}
      aria-busy={busy}
      data-typed={isDirty || undefined}
    >
      {children}
      <ErrorMessage error={error} />
      {error instanceof EditConflictError ? (
        <p>
          <Button label="Show their change instead of mine" onClick={() => (error.showCurrent(), setError(null))} />
        </p>
      ) : null}
      {hideSubmit && !onCancel ? null : (
        <div class="buttons">
          {hideSubmit ? null : (
            <button class={danger ? "danger" : secondary ? "" : "main"} disabled={busy}>
              {submitLabel}
            </button>
          )}
          {onCancel ? (
            <Button
              label={cancelLabel}
              onClick={() => mayCloseDialog(formRef.current?.closest("dialog")) && onCancel()}
            />
          ) : null}
          {extraActions.map(({ label, icon, action }) => (
            <Button
              key={label}
              label={label}
              icon={icon}
              kind="bare"
              disabled={busy}
              onClick={() => void run(action)}
            />
          ))}
        </div>
      )}
    </form>
  );
}
