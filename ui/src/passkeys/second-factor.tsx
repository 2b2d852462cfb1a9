import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { type Data, hasStatus } from "../api";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import type { PendingMfaLogin } from "../login/login-response";
import { fetchPasskeyStatus, unavailableReason } from "./availability";
import { signWithPasskey } from "./webauthn";

interface Props {
  pendingMfa: PendingMfaLogin;
  onCancel: () => void;
  /** Completes the login with this MFA payload. */
  validate: (payload: Data) => Promise<void>;
  /** Renders the form for the factors of `remaining`, which it must send together with `payload`. */
  children: (remaining: PendingMfaLogin, payload: Data) => ComponentChildren;
}

/** Offers a passkey as the second factor of a login, before any other factor. */
export function PasskeySecondFactor({ pendingMfa, onCancel, validate, children }: Props): JSX.Element | null {
  const { passkey, constraints, namespace } = pendingMfa;
  const needsPasskey = constraints.some((factors) => factors.every(({ type }) => type === "passkey"));
  const { value: status, error } = useQuery(
    async () => (passkey ? fetchPasskeyStatus(namespace) : null),
    [passkey, namespace],
  );
  const [next, setNext] = useState<{ remaining: PendingMfaLogin; payload: Data } | null>(null);
  if (next) return <>{children(next.remaining, next.payload)}</>;
  if (!passkey && !needsPasskey) return <>{children(pendingMfa, {})}</>;
  if (!passkey)
    return (
      <Form action={async () => onCancel()} submitLabel="Back">
        <p>This login requires a passkey, and you have none. Ask an administrator for a new invitation.</p>
      </Form>
    );
  if (!status && !error) return null;
  const reason = status ? unavailableReason(status) : ""; // If the status is unknown, the user can still try.
  const sign = async (): Promise<void> => {
    const payload = { passkey: [await signWithPasskey(passkey.options)] };
    if (passkey.remaining.length)
      return setNext({ remaining: { ...pendingMfa, constraints: passkey.remaining }, payload });
    await validate(payload).catch((failure) => {
      if (hasStatus(failure, 400)) throw new Error("This login attempt has timed out. Cancel it and start again.");
      throw failure;
    });
  };
  const skip = { label: "Use a code instead", action: async () => setNext({ remaining: pendingMfa, payload: {} }) };
  return (
    <Form
      action={sign}
      submitLabel="Use your passkey"
      hideSubmit={Boolean(reason)}
      onCancel={onCancel}
      extraActions={needsPasskey ? [] : [skip]}
    >
      <p>{reason || "Confirm this login with your passkey."}</p>
    </Form>
  );
}
