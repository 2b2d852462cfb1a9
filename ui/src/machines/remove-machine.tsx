import type { JSX } from "preact";
import { apiRequest } from "../api";
import { type OffboardReport, RemovalButton } from "../identity/offboard";
import { verbatim } from "../translation";
import { type MachineName, machinePath, MACHINES_ROUTE } from "./machines-api";

export function RemoveMachineButton({ machine: { mount, name } }: { machine: MachineName }): JSX.Element {
  return (
    <RemovalButton
      label="Remove"
      result={`${verbatim(name)} removed.`}
      pronoun="it"
      nextRoute={MACHINES_ROUTE}
      request={() => apiRequest<OffboardReport>("POST", `${machinePath(name)}/remove`, { mount })}
    >
      <p>
        Remove {verbatim(name)}? This deletes its AppRole or Kubernetes role, and revokes its tokens and dynamic
        credentials. The host keeps the secrets that it has already read, so you will then see a list of those to
        rotate.
      </p>
    </RemovalButton>
  );
}
