import type { JSX } from "preact";
import { get } from "../api";
import { permissions } from "../may";
import { Ends } from "../parts/ends";
import { useLoaded } from "../parts/loaded";
import { OnDemand } from "../parts/on-demand";

const READERS = "sys/internal/audit/readers";
const WHO_CAN = "sys/internal/acl/who-can";

interface Reader {
  time: string;
  identity: string;
  address: string;
}

/** An entity, a role or user of a login method, or a token. ``kind`` says which. */
interface Holder {
  kind: string;
  name: string;
  policies: string[];
}

/** Who may read a secret, and who has read it last. */
export function Readers({ path }: { path: string }): JSX.Element | null {
  const may = useLoaded(() => permissions(READERS, WHO_CAN), []).value;
  const ask = <T,>(at: string): Promise<T> => get<T>(`${at}?${new URLSearchParams({ path })}`);
  return (
    <>
      {may?.(WHO_CAN, "read", "sudo") ? (
        <OnDemand
          title="Who can read this?"
          submit="Look at the policies"
          head={["Who", "What", "Policies and grants"]}
          empty="Nobody but root tokens."
          load={async () =>
            (await ask<{ holders: Holder[] }>(WHO_CAN)).holders.map((each) => [
              each.kind === "token" ? <code>{each.name}</code> : each.name,
              each.kind,
              each.policies.join(", "),
            ])
          }
        />
      ) : null}
      {may?.(READERS, "read", "sudo") ? (
        <OnDemand
          title="Who has read this?"
          submit="Search the audit log"
          head={["Who", "Last read", "From"]}
          empty="The audit log shows nobody."
          load={async () =>
            (await ask<{ readers: Reader[] }>(READERS)).readers.map((each) => [
              each.identity,
              <Ends at={each.time} />,
              each.address,
            ])
          }
        />
      ) : null}
    </>
  );
}
