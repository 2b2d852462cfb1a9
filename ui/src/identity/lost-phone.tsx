import { Smartphone } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { fetchMfaStatus } from "../account/mfa-api";
import { post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Button } from "../components/button";
import { DialogButton } from "../components/dialog-button";
import { ErrorMessage } from "../components/error-message";
import { Form } from "../components/form";
import { useShownOnce } from "../components/shown-once";
import { useQuery } from "../components/use-query";
import { showToast } from "../components/toast";
import { verbatim } from "../translation";
import { ApplicationSessionsNotice } from "./application-sessions";
import { type Entity, entityDisplayName } from "./model";
import { NewCredentialsDisplay } from "./new-credentials";
import { RevocationEffects } from "./revocation-effects";
import { type TotpKey, TotpKeyDisplay } from "./totp-key";
import { entityOperationPath, type User } from "./users-api";

interface Props {
  entity: Entity;
  isSelf: boolean;
}

/** Renders a button that removes a user's authenticator and revokes their sessions, whatever their auth method. */
export function LostPhoneButton(props: Props): JSX.Element | null {
  const path = entityOperationPath(props.entity.id, "lost-phone");
  const allowed = useQuery(async () => (await fetchCapabilities(path))(path, "update"), [path]).value;
  return allowed ? (
    <DialogButton label="Lost phone" icon={Smartphone}>
      {(close) => <LostPhoneForm {...props} onClose={close} />}
    </DialogButton>
  ) : null;
}

/**
 * Confirms and performs the MFA reset. Then shows replacement keys if the user's logins require TOTP, and a new
 * invitation if the user has no password.
 */
function LostPhoneForm({ entity, isSelf, onClose }: Props & { onClose: () => void }): JSX.Element {
  const [keys, setKeys] = useState<TotpKey[]>([]);
  const [invited, setInvited] = useState<User | Error | null>(null);
  const name = verbatim(entityDisplayName(entity));
  const hasNoPassword = useQuery(() => fetchMfaStatus(entity.id), [entity.id]).value?.passkey_only;
  const reset = async (): Promise<void> => {
    const result = await post<{ new_keys: TotpKey[]; passkey_only?: true }>(
      entityOperationPath(entity.id, "lost-phone"),
    );
    // The phone is locked out and the keys must be shown even if the invitation fails.
    if (result.passkey_only)
      setInvited(await post<User>(entityOperationPath(entity.id, "reset-password")).catch((error: Error) => error));
    setKeys(result.new_keys);
    if (result.passkey_only || result.new_keys.length) return;
    showToast(`${name} has been logged out, and their authenticator and passkeys have been removed.`);
    onClose();
  };
  if (keys.length) return <ReplacementKeys name={name} keys={keys} onClose={invited ? () => setKeys([]) : onClose} />;
  if (invited instanceof Error) {
    return (
      <>
        <p>
          {name} has been logged out, but has no password and no new invitation. To create one, an administrator must
          select Reset password.
        </p>
        <ErrorMessage error={invited} />
        <Button label="Done" onClick={onClose} />
      </>
    );
  }
  if (invited) {
    return (
      <>
        <p>{name} has been logged out. They need an invitation to create a passkey on their new phone.</p>
        <NewCredentialsDisplay user={invited} password="" onClose={onClose} />
      </>
    );
  }
  if (isSelf && hasNoPassword) {
    // The default policy does not let users reset their own password, so they would get no invitation.
    return (
      <p>
        You have no password, so this would lock you out. On your account page, add a new passkey, remove the old one,
        and log out your other sessions.
      </p>
    );
  }
  return (
    <Form action={reset} submitLabel="Remove and log out" onCancel={onClose}>
      <p>This removes the authenticator and all passkeys of {name}, and logs them out of Caveau on all devices.</p>
      <p>
        {hasNoPassword
          ? `You then get a new invitation link, because ${name} has no password.`
          : "If their password is saved on the phone, select Reset password afterwards."}
      </p>
      <ApplicationSessionsNotice name={name} />
      <RevocationEffects event="lost_phone" entityId={entity.id} />
    </Form>
  );
}

function ReplacementKeys({ name, keys, onClose }: { name: string; keys: TotpKey[]; onClose: () => void }): JSX.Element {
  useShownOnce("Close this dialog? The key will not be shown again.");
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
