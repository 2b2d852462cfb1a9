import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { Form } from "./form";

/** Renders a form with a Save button, and shows "Saved." after success until the next input. */
export function SaveForm({
  action,
  children,
}: {
  action: () => Promise<unknown>;
  children: ComponentChildren;
}): JSX.Element {
  const [saved, setSaved] = useState(false);
  const save = async (): Promise<void> => {
    setSaved(false);
    await action();
    setSaved(true);
  };
  return (
    <Form action={save} submitLabel="Save">
      <div onInput={() => setSaved(false)}>{children}</div>
      <p role="status" class="quiet">
        {saved ? "Saved." : ""}
      </p>
    </Form>
  );
}
