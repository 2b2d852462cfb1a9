import type { JSX } from "preact";
import { RemovalButton } from "../identity/offboard";
import { verbatim } from "../translation";
import { type MachineName, machinePath, MACHINES_ROUTE } from "./machines-api";

export function RemoveMachineButton({ machine: { mount, name } }: { machine: MachineName }): JSX.Element {
  return (
    <RemovalButton
      label="Remove"
      result={`${verbatim(name)} removed.`}
      pronoun="it"
      nextRoute={MACHINES_ROUTE}
      path={`${machinePath(name)}/remove`}
      body={{ mount }}
    >
      <p>
        Remove {verbatim(name)}? This deletes its AppRole or Kubernetes role, and revokes its tokens, certificates and
        dynamic credentials. The host keeps the secrets that it has already read, so you will then see a list of those
        to rotate.
      </p>
    </RemovalButton>
  );
}
