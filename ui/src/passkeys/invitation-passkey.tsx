import type { JSX } from "preact";
import { apiRequest } from "../api";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import type { Invitation } from "../login/invitation";
import { fetchPasskeyStatus, unavailableReason } from "./availability";
import { createPasskey, type CreationOptions } from "./webauthn";

interface Props {
  invitation: Invitation;
  /** Called when the invitation has been accepted. The user has not logged in yet. */
  onCreated: () => void;
}

/** Lets an invited user create a passkey instead of a password. Renders nothing if passkeys are off. */
export function InvitationPasskey({ invitation: { token, namespace }, onCreated }: Props): JSX.Element | null {
  const status = useQuery(() => fetchPasskeyStatus(namespace), [namespace]).value;
  if (!status?.enabled) return null;
  const reason = unavailableReason(status);
  const [origin] = status.origins;
  if (origin && !status.origins.includes(location.origin)) {
    return (
      <p>
        To use a passkey instead of a password,{" "}
        <a href={`${origin}${location.pathname}${location.hash}`}>open this invitation at {origin}</a>.
      </p>
    );
  }
  if (reason) return <p class="quiet">{reason}</p>;
  const create = async (): Promise<void> => {
    const [path, anonymous] = ["identity/invitation", { token: "", namespace }];
    const { data } = await apiRequest<CreationOptions>("POST", `${path}/passkey-options`, { token }, anonymous);
    await apiRequest("POST", `${path}/accept`, { token, credential: await createPasskey(data) }, anonymous);
    onCreated();
  };
  return (
    <Form action={create} submitLabel="Create a passkey" secondary>
      <p>Or skip the password, and log in with your fingerprint, face or device PIN.</p>
    </Form>
  );
}
