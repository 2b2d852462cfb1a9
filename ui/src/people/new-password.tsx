import { KeyRound } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Field } from "../parts/field";
import { Form } from "../parts/form";
import { Opener } from "../parts/opener";
import { Handed, type Handover } from "./handed";
import { resetPassword } from "./login";
import type { Alias, Entity } from "./records";

/** The password that somebody gives to another person. */
export function PasswordField({ value, onText }: { value: string; onText: (text: string) => void }): JSX.Element {
  return (
    <Field
      label="Password"
      value={value}
      onText={onText}
      hint="Leave it empty to get a link with which they choose one that nobody else knows. If you type one, they have to change it when they first log in here."
    />
  );
}

interface Props {
  entity: Entity;
  alias: Alias;
  loggedOut: () => void;
}

/** A button that gives a person another password, for example because they have forgotten theirs. */
export function NewPassword(props: Props): JSX.Element {
  return (
    <Opener label="New password" icon={KeyRound}>
      {(close) => <Password {...props} close={close} />}
    </Opener>
  );
}

function Password({ entity, alias, loggedOut, close }: Props & { close: () => void }): JSX.Element {
  const [password, setPassword] = useState("");
  const [handed, setHanded] = useState<Handover | null>(null);
  const write = async (): Promise<void> => {
    setHanded({ password, user: await resetPassword(entity, alias, password) });
    loggedOut();
  };
  if (handed) return <Handed {...handed} close={close} />;
  return (
    <Form action={write} submit="Replace the password" cancel={close}>
      <p>The old password stops working immediately, and they are logged out on all devices.</p>
      <PasswordField value={password} onText={setPassword} />
    </Form>
  );
}
