import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import type { Data } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { confirmWithPasskey, type OwnPasskeys } from "./api";

interface Props {
  own: OwnPasskeys;
  submitLabel: string;
  danger?: boolean;
  /** The change needs a passkey, so a password and a code are no alternative. */
  passkeyRequired?: boolean;
  /** Makes the change. `proof` has the request parameters that prove the user's identity. */
  action: (proof: Data) => Promise<void>;
  onCancel: () => void;
  children?: ComponentChildren;
}

/** Renders a form for a change that the user confirms with a passkey, or with their password and a 2FA code. */
export function ProofForm({ own, action, passkeyRequired, children, ...form }: Props): JSX.Element {
  const [withPasskey, setWithPasskey] = useState(own.passkeys.some(({ usable }) => usable));
  const replacesPassword = withPasskey && own.passkeys.some(({ passwordless }) => passwordless);
  const submit = async (fields: FormData): Promise<void> =>
    action({ ...Object.fromEntries(fields), ...(withPasskey ? await confirmWithPasskey() : {}) });
  const withoutPasskey = { label: "Confirm without a passkey", action: async () => setWithPasskey(false) };
  return (
    <Form
      {...form}
      action={submit}
      extraActions={withPasskey && !passkeyRequired && !own.passkey_only ? [withoutPasskey] : []}
    >
      {children}
      {own.password_required && !replacesPassword ? (
        <Field label="Your password" name="password" type="password" autocomplete="current-password" required />
      ) : null}
      {own.code_required && !withPasskey ? (
        <Field label="Code from your app, or a recovery code" name="current_code" required />
      ) : null}
      {withPasskey ? (
        <p>Your browser will ask you to confirm this change with a passkey that you already have.</p>
      ) : null}
    </Form>
  );
}
