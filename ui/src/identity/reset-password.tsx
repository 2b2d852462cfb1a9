import { KeyRound } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { fetchMfaStatus } from "../account/mfa-api";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import { ExistingPasskeys, PasskeyRemoval } from "../passkeys/existing-passkeys";
import type { Alias, Entity } from "./model";
import { type NewCredentials, NewCredentialsDisplay } from "./new-credentials";
import { RevocationEffects } from "./revocation-effects";
import { resetPassword } from "./users-api";

/** Renders the field in which an administrator enters another user's initial password. */
export function InitialPasswordField({
  value,
  onValueChange,
}: {
  value: string;
  onValueChange: (text: string) => void;
}): JSX.Element {
  return (
    <Field
      label="Password"
      value={value}
      onValueChange={onValueChange}
      hint="Leave empty to get an invitation link that lets the user choose a password, or a passkey if passkeys are on. If you enter a password, the user must change it when they first log in to the UI."
    />
  );
}

interface Props {
  entity: Entity;
  alias: Alias;
}

/** Renders a button that resets a user's password and revokes their sessions. */
export function ResetPasswordButton(props: Props): JSX.Element {
  return (
    <DialogButton label="Reset password" icon={KeyRound}>
      {(close) => <ResetPasswordForm {...props} onClose={close} />}
    </DialogButton>
  );
}

function ResetPasswordForm({ entity, alias, onClose }: Props & { onClose: () => void }): JSX.Element {
  const [password, setPassword] = useState("");
  const [credentials, setCredentials] = useState<NewCredentials | null>(null);
  const [removePasskeys, setRemovePasskeys] = useState(false);
  const status = useQuery(() => fetchMfaStatus(entity.id), [entity.id]).value;
  const passkeys = status?.enabled ? status.existing_passkeys : undefined;
  const reset = async (): Promise<void> => {
    setCredentials({ password, user: await resetPassword(entity, alias, password, removePasskeys) });
  };
  if (credentials) {
    // A caller who may not read the MFA status learns about the passkeys only from the response.
    const unseen = passkeys ? undefined : credentials.user.existing_passkeys;
    return (
      <>
        {unseen ? <ExistingPasskeys passkeys={unseen} /> : null}
        <NewCredentialsDisplay {...credentials} onClose={onClose} />
      </>
    );
  }
  return (
    <Form action={reset} submitLabel="Reset and log out" onCancel={onClose}>
      <p>The old password stops working immediately.</p>
      {status?.passkeys && !status.enabled ? <p>The user's passkeys are removed too.</p> : null}
      <RevocationEffects event="password_reset" entityId={entity.id} />
      <InitialPasswordField value={password} onValueChange={setPassword} />
      {passkeys ? <PasskeyRemoval passkeys={passkeys} checked={removePasskeys} onChange={setRemovePasskeys} /> : null}
    </Form>
  );
}
