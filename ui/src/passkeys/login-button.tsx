import type { JSX } from "preact";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import type { PendingMfaLogin } from "../login/login-response";
import { logInWithPasskey } from "./api";
import { fetchPasskeyStatus, unavailableReason } from "./availability";

interface Props {
  namespace: string;
  /** Called with the pending login if another factor is required, and otherwise with null. */
  onNextStep: (pendingMfa: PendingMfaLogin | null) => void;
}

/** Offers the passwordless login, or explains why it does not work here. Renders nothing if passkeys are off. */
export function PasskeyLoginButton({ namespace, onNextStep }: Props): JSX.Element | null {
  const status = useQuery(() => fetchPasskeyStatus(namespace), [namespace]).value;
  if (!status?.enabled) return null;
  const reason = unavailableReason(status);
  if (reason) return <p class="quiet">{reason}</p>;
  const logIn = async (): Promise<void> => onNextStep(await logInWithPasskey(namespace));
  return <Form action={logIn} submitLabel="Log in with a passkey" secondary />;
}
