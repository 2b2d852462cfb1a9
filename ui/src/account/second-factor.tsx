import { Smartphone } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api";
import { Card } from "../parts/card";
import { Field } from "../parts/field";
import { Form } from "../parts/form";
import { Loaded, useLoaded } from "../parts/loaded";
import { Opener } from "../parts/opener";
import { say } from "../parts/toast";
import { AppKey, type Key, secretOf } from "../people/app-key";
import { TwoFactorBadge } from "../people/two-factor";
import { useUnsaved } from "../place";
import { RecoveryCodes } from "./recovery-codes";
import { type OwnStatus, ownStatus, SELF } from "./two-factor";

interface NewCodes {
  recovery_codes: string[];
}

/** Shows whether the user's logins need a code, and lets the user change that. */
export function OwnSecondFactor(): JSX.Element | null {
  const { value: status, reload } = useLoaded(ownStatus, []);
  if (!status) return null;
  return (
    <Card title="Two-factor authentication" actions={<TwoFactorBadge status={status} />}>
      <p>{summary(status)}</p>
      {status.available ? (
        <div class="buttons">
          <Opener label={status.enabled ? "Replace the app" : "Set up an app"} icon={Smartphone}>
            {(close) => <SetUp replaces={status.enabled} changed={reload} close={close} />}
          </Opener>
          {status.enabled ? (
            <Opener label="New recovery codes">{(close) => <RenewCodes changed={reload} close={close} />}</Opener>
          ) : null}
          {status.enabled && !status.required ? (
            <Opener label="Turn off" heading="Turn off two-factor authentication">
              {(close) => <TurnOff changed={reload} close={close} />}
            </Opener>
          ) : null}
        </div>
      ) : null}
    </Card>
  );
}

function summary({
  enabled,
  available,
  unavailable_reason: reason,
  recovery_codes_remaining: left,
}: OwnStatus): string {
  if (!available) return `You cannot change this here: ${reason}.`;
  if (!enabled)
    return "Require a code from an authenticator app at every login, so that your password alone is not enough.";
  const codes = left === 1 ? "1 unused recovery code" : `${left || "no"} unused recovery codes`;
  return `Your logins need a code from your authenticator app. You have ${codes}.`;
}

interface DialogProps {
  changed: () => void;
  close: () => void;
}

function CurrentCode(props: { value: string; onText: (code: string) => void }): JSX.Element {
  return <Field label="Code from your current app, or a recovery code" required {...props} />;
}

function SetUp({ replaces, changed, close }: DialogProps & { replaces: boolean }): JSX.Element {
  const key = useLoaded(() => post<Key>(`${SELF}/generate`), []);
  const [codes, setCodes] = useState<string[] | null>(null);
  if (codes) return <RecoveryCodes codes={codes} done={async () => close()} />;
  const enabled = ({ recovery_codes: created }: NewCodes): void => {
    say("From now on, your logins ask for a code.");
    setCodes(created);
    changed();
  };
  return <Loaded of={key}>{(shown) => <ConfirmKey shown={shown} replaces={replaces} enabled={enabled} />}</Loaded>;
}

function ConfirmKey(props: { shown: Key; replaces: boolean; enabled: (codes: NewCodes) => void }): JSX.Element {
  const { shown, replaces, enabled } = props;
  const [code, setCode] = useState("");
  const [current, setCurrent] = useState("");
  useUnsaved(true, "Close this without entering a code? Then nothing changes for your logins.");
  const enable = async (): Promise<void> =>
    enabled(await post<NewCodes>(`${SELF}/enable`, { key: secretOf(shown), code, current_code: current }));
  return (
    <Form action={enable} submit="Done">
      <p>
        Scan this with the app, such as Aegis or Google Authenticator, or <a href={shown.url}>open it there</a> on this
        phone.
      </p>
      <AppKey of={shown} />
      <Field
        label="Code that the app shows"
        required
        autocomplete="one-time-code"
        inputMode="numeric"
        value={code}
        onText={setCode}
      />
      {replaces ? <CurrentCode value={current} onText={setCurrent} /> : null}
    </Form>
  );
}

function RenewCodes({ changed, close }: DialogProps): JSX.Element {
  const [current, setCurrent] = useState("");
  const [codes, setCodes] = useState<string[] | null>(null);
  if (codes) return <RecoveryCodes codes={codes} done={async () => close()} />;
  const renew = async (): Promise<void> => {
    setCodes((await post<NewCodes>(`${SELF}/recovery-codes`, { current_code: current })).recovery_codes);
    changed();
  };
  return (
    <Form action={renew} submit="Generate codes" cancel={close}>
      <p>Your previous recovery codes will stop working.</p>
      <CurrentCode value={current} onText={setCurrent} />
    </Form>
  );
}

function TurnOff({ changed, close }: DialogProps): JSX.Element {
  const [current, setCurrent] = useState("");
  const disable = async (): Promise<void> => {
    await post(`${SELF}/disable`, { current_code: current });
    say("Two-factor authentication is off.");
    close();
    changed();
  };
  return (
    <Form action={disable} submit="Turn it off" danger cancel={close}>
      <p>Afterwards, anyone who knows your password can log in as you.</p>
      <CurrentCode value={current} onText={setCurrent} />
    </Form>
  );
}
