import { Fingerprint, Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { RecoveryCodes } from "../account/recovery-codes";
import { type Data, post } from "../api";
import { Badge } from "../components/badge";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { showToast } from "../components/toast";
import { useQuery } from "../components/use-query";
import { fetchOwnPasskeys, OWN_PASSKEYS_PATH, type OwnPasskeys, type Passkey } from "./api";
import { fetchPasskeyStatus, unavailableReason } from "./availability";
import { describeUse, PasskeyRemoval } from "./existing-passkeys";
import { ProofForm } from "./proof-form";
import { mayConfigurePasskeys, PasskeySetup } from "./setup";
import { createPasskey, type CreationOptions } from "./webauthn";

/** Lists the user's passkeys, with buttons to add and remove them, or explains why passkeys are unavailable. */
export function OwnPasskeysCard(): JSX.Element | null {
  const [own, status, isAdministrator] =
    useQuery(() => Promise.all([fetchOwnPasskeys(), fetchPasskeyStatus(), mayConfigurePasskeys()]), []).value ?? [];
  const [codes, setCodes] = useState<string[] | null>(null);
  const [removeOthers, setRemoveOthers] = useState(false);
  if (!own || !status) return null;
  const reason = own.unavailable_reason
    ? `You cannot change passkeys here: ${own.unavailable_reason}.`
    : unavailableReason(status);
  const purpose = own.passkey_only
    ? "You log in with a passkey, and have no password. Add a second passkey in case you lose a device."
    : own.password_required
      ? "Log in with your fingerprint, face or device PIN instead of your password."
      : "Use your fingerprint, face or a security key as your second factor.";
  const requirePasskey = async (proof: Data): Promise<void> => {
    setCodes(
      (
        await post<{ recovery_codes: string[] }>(`${OWN_PASSKEYS_PATH}/require`, {
          ...proof,
          remove_passkeys: removeOthers,
        })
      ).recovery_codes,
    );
  };
  const mayRequire = !own.passkey_only && !own.code_required && own.passkeys.some(({ usable }) => usable);
  return (
    <Card title="Passkeys">
      {status.enabled || !isAdministrator ? <p>{reason || purpose}</p> : null}
      {isAdministrator ? <PasskeySetup status={status} /> : null}
      {own.passkeys.length ? (
        <ul class="list wrapped">
          {own.passkeys.map((passkey) => (
            <ListItem key={passkey.id} icon={Fingerprint} name={passkey.name} subtitle={describeUse(passkey)}>
              {passkey.passwordless ? null : <Badge>{passkey.usable ? "second factor only" : "not usable"}</Badge>}
              {own.unavailable_reason ? null : (
                <DialogButton label="Remove" heading={`Remove ${passkey.name}`}>
                  {(close) => <RemovePasskey own={own} passkey={passkey} onClose={close} />}
                </DialogButton>
              )}
            </ListItem>
          ))}
        </ul>
      ) : null}
      {codes ? (
        <RecoveryCodes codes={codes} onDone={async () => setCodes(null)} />
      ) : reason ? null : (
        <div class="buttons">
          <DialogButton label="Add passkey" icon={Plus}>
            {(close) => <AddPasskey own={own} onClose={close} />}
          </DialogButton>
          {mayRequire ? (
            <DialogButton label="Use as second factor">
              {(close) => (
                <ProofForm own={own} action={requirePasskey} submitLabel="Turn on 2FA" passkeyRequired onCancel={close}>
                  <p>
                    Every login with your password will also need a passkey. The CLI cannot use passkeys. To log in
                    there, copy your token from this page, or set up an authenticator app as well.
                  </p>
                  {own.passkeys.length > 1 ? (
                    <PasskeyRemoval
                      passkeys={own.passkeys}
                      label="Keep only the passkey that I confirm with"
                      checked={removeOthers}
                      onChange={setRemoveOthers}
                    />
                  ) : null}
                </ProofForm>
              )}
            </DialogButton>
          ) : null}
        </div>
      )}
    </Card>
  );
}

interface DialogProps {
  own: OwnPasskeys;
  onClose: () => void;
}

/** Adds a passkey in two steps, because Safari shows only one passkey prompt for each click. */
export function AddPasskey({ own, onAdded, onClose }: DialogProps & { onAdded?: () => void }): JSX.Element {
  const [options, setOptions] = useState<CreationOptions | null>(null);
  if (!options) {
    const prepare = async (proof: Data): Promise<void> =>
      setOptions(await post<CreationOptions>(`${OWN_PASSKEYS_PATH}/options`, proof));
    return (
      <ProofForm own={own} action={prepare} submitLabel="Continue" onCancel={onClose}>
        <p>First, confirm your identity.</p>
      </ProofForm>
    );
  }
  const add = async (fields: FormData): Promise<void> => {
    await post(`${OWN_PASSKEYS_PATH}/add`, { name: fields.get("name"), credential: await createPasskey(options) });
    showToast("The passkey has been added.");
    onClose();
    onAdded?.();
  };
  return (
    <Form action={add} submitLabel="Create passkey" onCancel={onClose}>
      <Field label="Passkey name" name="name" hint="For example, the device that stores it." maxLength={64} autofocus />
    </Form>
  );
}

function RemovePasskey({ own, passkey, onClose }: DialogProps & { passkey: Passkey }): JSX.Element {
  const removePasskey = async (proof: Data): Promise<void> => {
    await post(`${OWN_PASSKEYS_PATH}/remove`, { ...proof, id: passkey.id });
    showToast("The passkey has been removed.");
    onClose();
  };
  const isLast = passkey.passwordless && own.passkeys.filter(({ passwordless }) => passwordless).length === 1;
  return (
    <ProofForm own={own} action={removePasskey} submitLabel="Remove passkey" danger onCancel={onClose}>
      <p>
        This passkey will stop working. If you have lost its device, also revoke that device's session.
        {isLast && !own.passkey_only ? " You will need your password to log in." : ""}
      </p>
    </ProofForm>
  );
}
