import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { DialogButton } from "./dialog-button";
import { Form } from "./form";

interface Props {
  label: string;
  question: string;
  action: () => Promise<unknown>;
  /** If set, the button shows only this icon. */
  icon?: LucideIcon;
  /** Shown below the question. */
  details?: ComponentChildren;
}

/** Renders a button for a destructive action, which runs after the user confirms `question` in a dialog. */
export function ConfirmButton({ label, question, action, icon, details }: Props): JSX.Element {
  return (
    <DialogButton label={label} icon={icon} iconOnly={Boolean(icon)} kind={icon ? "bare danger" : "danger"}>
      {(close) => (
        <>
          <p>{question}</p>
          {details}
          <Form submitLabel={label} danger action={() => action().then(close)} onCancel={close} />
        </>
      )}
    </DialogButton>
  );
}
