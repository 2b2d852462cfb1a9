import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Checkbox } from "./checkbox";
import { Field } from "./field";

interface Props {
  label: string;
  value: string;
  autofocus?: boolean;
  onValueChange: (text: string) => void;
}

/** Renders a field for choosing a password, with a checkbox that reveals it. */
export function NewPasswordField(props: Props): JSX.Element {
  const [visible, setVisible] = useState(false);
  return (
    <>
      <Field
        {...props}
        type={visible ? "text" : "password"}
        autocomplete="new-password"
        required
        minLength={8}
        hint="At least 8 characters."
      />
      <Checkbox label="Show password" checked={visible} onChange={setVisible} />
    </>
  );
}
