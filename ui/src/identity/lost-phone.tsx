import { Smartphone } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { fetchMfaStatus } from "../account/mfa-api";
import { post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Button } from "../components/button";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import { showToast } from "../components/toast";
import { useUnsavedChangesWarning } from "../router";
import { ApplicationSessionsNotice } from "./application-sessions";
import { type Entity, entityDisplayName } from "./model";
import { type TotpKey, TotpKeyDisplay } from "./totp-key";
import { entityOperationPath } from "./users-api";

interface Props {
  entity: Entity;
  onSessionsRevoked: () => void;
}

/** Renders a button that removes a user's authenticator and revokes their sessions, whatever their auth method. */
export function LostPhoneButton(props: Props): JSX.Element | null {
  const path = entityOperationPath(props.entity.id, "lost-phone");
  const allowed = useQuery(async () => (await fetchCapabilities(path))(path, "update"), []).value;
  return allowed ? (
    <DialogButton label="Lost phone" icon={Smartphone}>
      {(close) => <LostPhoneForm {...props} onClose={close} />}
    </DialogButton>
  ) : null;
}

/** Confirms and performs the MFA reset, and shows replacement keys if the user's logins require TOTP. */
function LostPhoneForm({ entity, onSessionsRevoked, onClose }: Props & { onClose: () => void }): JSX.Element {
  const [keys, setKeys] = useState<TotpKey[]>([]);
  const name = entityDisplayName(entity);
  const hasNoPassword = useQuery(() => fetchMfaStatus(entity.id), [entity.id]).value?.passkey_only;
  const nextStep = hasNoPassword
    ? `Afterwards, select Reset password to get a new invitation link, because ${name} has no password.`
    : "If they have no password, or it is saved on the phone, select Reset password afterwards.";
  const reset = async (): Promise<void> => {
    const { new_keys: created } = await post<{ new_keys: TotpKey[] }>(entityOperationPath(entity.id, "lost-phone"));
    onSessionsRevoked();
    if (created.length) return setKeys(created);
    showToast(
      hasNoPassword
        ? `${name} has been logged out. Now select Reset password.`
        : `${name} has been logged out, and their authenticator and passkeys have been removed.`,
    );
    onClose();
  };
  if (keys.length) return <ReplacementKeys name={name} keys={keys} onClose={onClose} />;
  return (
    <Form action={reset} submitLabel="Remove and log out" onCancel={onClose}>
      <p>This removes the authenticator and all passkeys of {name}, and logs them out of Caveau on all devices.</p>
      <p>{nextStep}</p>
      <ApplicationSessionsNotice name={name} />
    </Form>
  );
}

function ReplacementKeys({ name, keys, onClose }: { name: string; keys: TotpKey[]; onClose: () => void }): JSX.Element {
  useUnsavedChangesWarning(true, "Close this dialog? The key will not be shown again.");
  return (
    <>
      <p>
        The old authenticator has been removed. MFA is required for {name}, so ask them to scan this QR code with a new
        authenticator app.
      </p>
      {keys.map((key) => (
        <TotpKeyDisplay key={key.url} totpKey={key} />
      ))}
      <Button label="Done" kind="main" onClick={onClose} />
    </>
  );
}
