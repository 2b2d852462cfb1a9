import type { JSX } from "preact";
import { apiRequest } from "../api";
import { Form } from "../components/form";
import type { Invitation } from "../login/invitation";
import { type PasskeyStatus, unavailableReason } from "./availability";
import { createPasskey, type CreationOptions } from "./webauthn";

interface Props {
  invitation: Invitation;
  status: PasskeyStatus;
  /** Called when the invitation has been accepted. The user has not logged in yet. */
  onCreated: () => void;
}

/** Lets an invited user create a passkey instead of a password. Renders nothing if passkeys are off. */
export function InvitationPasskey({ invitation: { token, namespace }, status, onCreated }: Props): JSX.Element | null {
  if (!status.enabled) return null;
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
    <Form action={create} submitLabel="Create a passkey">
      <p>With a passkey, you log in with your fingerprint, face or device PIN, and need no password.</p>
    </Form>
  );
}
