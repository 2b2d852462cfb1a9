import { Smartphone } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Data, hasStatus, post } from "../api";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { showToast } from "../components/toast";
import { useSingleRequest } from "../components/use-single-request";
import { MfaBadge } from "../identity/mfa";
import { type TotpKey, TotpKeyDisplay, totpSecretOf } from "../identity/totp-key";
import { confirmWithPasskey, fetchOwnPasskeys } from "../passkeys/api";
import { PasskeyRemoval } from "../passkeys/existing-passkeys";
import { useUnsavedChangesWarning } from "../router";
import { fetchOwnMfaStatus, MFA_SELF_PATH, type OwnMfaStatus } from "./mfa-api";
import { RecoveryCodes } from "./recovery-codes";

interface NewCodes {
  recovery_codes: string[];
}

/** Shows whether the user's logins need a code, and lets the user change that. */
export function MfaSettingsCard(): JSX.Element | null {
  const { value: status } = useQuery(fetchOwnMfaStatus, []);
  if (!status || (status.passkey_only && !status.enabled && !status.required)) return null; // no password to protect
  const dialog = { hasPasskey: Boolean(status.passkeys) };
  return (
    <Card title="Two-factor authentication" actions={<MfaBadge status={status} />}>
      <p>{describeMfaStatus(status)}</p>
      {status.available ? (
        <div class="buttons">
          <DialogButton
            label={(status.has_app ?? status.enabled) ? "Replace authenticator" : "Set up authenticator"}
            heading="Set up authenticator"
            icon={Smartphone}
          >
            {(close) => <SetUpAuthenticator replaces={status.enabled} {...dialog} onClose={close} />}
          </DialogButton>
          {status.enabled ? (
            <DialogButton label="New recovery codes">
              {(close) => <RegenerateRecoveryCodes {...dialog} onClose={close} />}
            </DialogButton>
          ) : null}
          {status.enabled && !status.required ? (
            <DialogButton label="Turn off" heading="Turn off two-factor authentication">
              {(close) => <DisableMfaForm {...dialog} onClose={close} />}
            </DialogButton>
          ) : null}
        </div>
      ) : null}
    </Card>
  );
}

function describeMfaStatus({
  enabled,
  available,
  unavailable_reason: reason,
  recovery_codes_remaining: remaining,
  has_app: hasApp,
  passkeys,
}: OwnMfaStatus): string {
  if (!available) return `You cannot change this here: ${reason}.`;
  if (!enabled)
    return "Require a code from an authenticator app at every login, so that your password alone is not enough.";
  const codes = remaining === 1 ? "1 unused recovery code" : `${remaining || "no"} unused recovery codes`;
  const factors = [
    ...(passkeys ? ["a passkey"] : []),
    ...(hasApp === false ? [] : ["a code from your authenticator app"]),
  ];
  return `Logging in requires ${factors.join(" or ")}. You have ${codes}.`;
}

interface DialogProps {
  hasPasskey: boolean;
  onClose: () => void;
}

interface CurrentCodeProps {
  hasPasskey: boolean;
  value: string;
  onValueChange: (code: string) => void;
}

function CurrentCodeField({ hasPasskey, ...props }: CurrentCodeProps): JSX.Element {
  const hint = hasPasskey ? "Leave this field empty to confirm with a passkey." : undefined;
  return <Field label="Code from your current app, or a recovery code" required={!hasPasskey} hint={hint} {...props} />;
}

/** Return the request parameter that proves the current second factor: the code, or a passkey if there is none. */
const currentFactor = async (code: string): Promise<Data> => (code ? { current_code: code } : confirmWithPasskey());

/** Generates a TOTP key, has the user confirm it with a code, and then shows the new recovery codes. */
function SetUpAuthenticator({ replaces, hasPasskey, onClose }: DialogProps & { replaces: boolean }): JSX.Element {
  const key = useSingleRequest(() => post<TotpKey>(`${MFA_SELF_PATH}/generate`));
  const [codes, setCodes] = useState<string[] | null>(null);
  if (codes) return <RecoveryCodes codes={codes} onDone={async () => onClose()} />;
  const handleEnabled = ({ recovery_codes: created }: NewCodes): void => {
    showToast("Two-factor authentication is on.");
    setCodes(created);
  };
  return (
    <QueryResult query={key}>
      {(totpKey) => (
        <ConfirmKey totpKey={totpKey} replaces={replaces} hasPasskey={hasPasskey} onEnabled={handleEnabled} />
      )}
    </QueryResult>
  );
}

/** Shows a new TOTP key and enables it once the user enters a valid code. Replacing a key also needs a current code. */
function ConfirmKey(props: {
  totpKey: TotpKey;
  replaces: boolean;
  hasPasskey: boolean;
  onEnabled: (codes: NewCodes) => void;
}): JSX.Element {
  const { totpKey, replaces, hasPasskey, onEnabled } = props;
  const [code, setCode] = useState("");
  const [currentCode, setCurrentCode] = useState("");
  const own = useQuery(async () => (hasPasskey && !replaces ? fetchOwnPasskeys() : null), [hasPasskey, replaces]).value;
  const [removePasskeys, setRemovePasskeys] = useState(false);
  const [password, setPassword] = useState("");
  const [mayBeEnabled, setMayBeEnabled] = useState(false);
  useUnsavedChangesWarning(
    true,
    mayBeEnabled
      ? "Your logins may already need this key, so keep it in your app, and create new recovery codes. Close this dialog?"
      : "Close without entering a code? Your two-factor authentication settings will not change.",
  );
  const enable = async (): Promise<void> => {
    const request = {
      key: totpSecretOf(totpKey),
      code,
      ...(replaces ? await currentFactor(currentCode) : {}),
      ...(removePasskeys ? { remove_passkeys: true, password } : {}),
    };
    try {
      onEnabled(await post<NewCodes>(`${MFA_SELF_PATH}/enable`, request));
    } catch (error) {
      if (hasStatus(error, 0)) setMayBeEnabled(true);
      throw error;
    }
  };
  return (
    <Form action={enable} submitLabel="Verify code">
      <p>
        Scan this QR code with an authenticator app, such as Aegis or Google Authenticator. If the app is on this
        device, <a href={totpKey.url}>open the key in the app</a>.
      </p>
      <TotpKeyDisplay totpKey={totpKey} />
      <Field
        label="Code from the app"
        required
        autocomplete="one-time-code"
        inputMode="numeric"
        value={code}
        onValueChange={setCode}
      />
      {replaces ? (
        <CurrentCodeField hasPasskey={hasPasskey} value={currentCode} onValueChange={setCurrentCode} />
      ) : null}
      {own ? <PasskeyRemoval passkeys={own.passkeys} checked={removePasskeys} onChange={setRemovePasskeys} /> : null}
      {removePasskeys && own?.password_required ? (
        <Field
          label="Your password"
          type="password"
          autocomplete="current-password"
          required
          value={password}
          onValueChange={setPassword}
        />
      ) : null}
    </Form>
  );
}

/** Replaces the user's recovery codes, given a current code, and shows the new ones. */
function RegenerateRecoveryCodes({ hasPasskey, onClose }: DialogProps): JSX.Element {
  const [currentCode, setCurrentCode] = useState("");
  const [codes, setCodes] = useState<string[] | null>(null);
  if (codes) return <RecoveryCodes codes={codes} onDone={async () => onClose()} />;
  const renew = async (): Promise<void> => {
    setCodes(
      (await post<NewCodes>(`${MFA_SELF_PATH}/recovery-codes`, await currentFactor(currentCode))).recovery_codes,
    );
  };
  return (
    <Form action={renew} submitLabel="Generate codes" onCancel={onClose}>
      <p>Your previous recovery codes will stop working.</p>
      <CurrentCodeField hasPasskey={hasPasskey} value={currentCode} onValueChange={setCurrentCode} />
    </Form>
  );
}

/** Disables the user's MFA, given a current code. */
function DisableMfaForm({ hasPasskey, onClose }: DialogProps): JSX.Element {
  const [currentCode, setCurrentCode] = useState("");
  const disable = async (): Promise<void> => {
    await post(`${MFA_SELF_PATH}/disable`, await currentFactor(currentCode));
    showToast("Two-factor authentication is off.");
    onClose();
  };
  return (
    <Form action={disable} submitLabel="Turn off 2FA" danger onCancel={onClose}>
      <p>Anyone who knows your password will be able to log in as you.</p>
      <CurrentCodeField hasPasskey={hasPasskey} value={currentCode} onValueChange={setCurrentCode} />
    </Form>
  );
}
