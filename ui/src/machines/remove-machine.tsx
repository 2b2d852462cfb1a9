import type { JSX } from "preact";
import { requireUnchanged } from "../components/unchanged";
import { RemovalButton } from "../identity/offboard";
import { RevocationEffects } from "../identity/revocation-effects";
import { verbatim } from "../translation";
import { fetchMachine, type Machine, machinePath, MACHINES_ROUTE } from "./machines-api";

export function RemoveMachineButton({ machine }: { machine: Machine }): JSX.Element {
  const { mount, name, entity_id: entityId } = machine;
  return (
    <RemovalButton
      label="Remove"
      result={`${verbatim(name)} removed.`}
      pronoun="it"
      nextRoute={MACHINES_ROUTE}
      path={`${machinePath(name)}/remove`}
      body={{ mount }}
      check={() =>
        requireUnchanged(
          entityId,
          fetchMachine(machine).then((current) => current.entity_id),
        )
      }
    >
      <p>
        Remove {verbatim(name)}? This deletes its AppRole or Kubernetes role. You will then see a list of the secrets to
        rotate.
      </p>
      <RevocationEffects event="offboarded" entityId={entityId} />
    </RemovalButton>
  );
}
