import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest } from "../api";
import { fetchCapabilities } from "../capabilities";
import { OnDemandTable } from "../components/on-demand-table";
import { useQuery } from "../components/use-query";
import { RelativeTime } from "../components/relative-time";
import { verbatim } from "../translation";

const READERS_PATH = "sys/internal/audit/readers";
const WHO_CAN_PATH = "sys/internal/acl/who-can";

interface Reader {
  time: string;
  identity: string;
  address: string;
}

/** An entity, an auth method's role or user, or a token, as `kind` specifies. */
interface Holder {
  kind: string;
  name: string;
  policies: string[];
}

/** Lists on demand who can read a secret according to the policies, and who has read it according to the audit log. */
export function SecretReaders({ path }: { path: string }): JSX.Element | null {
  const may = useQuery(() => fetchCapabilities(READERS_PATH, WHO_CAN_PATH), []).value;
  const [warnings, setWarnings] = useState<Record<string, string[]>>({});
  const fetchForSecret = async <T,>(endpoint: string): Promise<T> => {
    const response = await apiRequest<T>("GET", `${endpoint}?${new URLSearchParams({ path })}`);
    setWarnings((others) => ({ ...others, [endpoint]: response.warnings }));
    return response.data;
  };
  return (
    <>
      {may?.(WHO_CAN_PATH, "read", "sudo") ? (
        <OnDemandTable
          title="Who can read this?"
          submitLabel="Check policies"
          headers={["Name", "Type", "Policies and grants"]}
          emptyText={warnings[WHO_CAN_PATH]?.length ? "Nobody was found." : "Only root tokens can read this secret."}
          warnings={warnings[WHO_CAN_PATH]}
          load={async () =>
            (await fetchForSecret<{ holders: Holder[] }>(WHO_CAN_PATH)).holders.map((holder) => [
              holder.kind === "token" ? <code>{holder.name}</code> : verbatim(holder.name),
              holder.kind,
              verbatim(holder.policies.join(", ")),
            ])
          }
        />
      ) : null}
      {may?.(READERS_PATH, "read", "sudo") ? (
        <OnDemandTable
          title="Who has read this?"
          submitLabel="Search the audit log"
          headers={["User", "Last read", "Client address"]}
          emptyText="The audit log contains no reads of this secret."
          warnings={warnings[READERS_PATH]}
          load={async () =>
            (await fetchForSecret<{ readers: Reader[] }>(READERS_PATH)).readers.map((reader) => [
              verbatim(reader.identity),
              <RelativeTime time={reader.time} />,
              reader.address,
            ])
          }
        />
      ) : null}
    </>
  );
}
