import type { ComponentChildren, JSX } from "preact";
import { apiRequest } from "../api";
import { fetchCapabilities } from "../capabilities";
import { OnDemandTable } from "../components/on-demand-table";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";

const WHO_CAN_PATH = "sys/internal/acl/who-can";

interface Holder {
  kind: string;
  name: string;
}

/** Lists on demand who has a policy and would be affected by a change. Renders nothing without the capability. */
export function PolicyHolders({ policy }: { policy: string }): JSX.Element | null {
  const may = useQuery(() => fetchCapabilities(WHO_CAN_PATH), []).value;
  if (!may?.(WHO_CAN_PATH, "read", "sudo")) return null;
  const load = async (): Promise<ComponentChildren[][]> => {
    const response = await apiRequest<{ holders: Holder[] }>(
      "GET",
      `${WHO_CAN_PATH}?${new URLSearchParams({ policy })}`,
    );
    return [
      ...response.data.holders.map(({ kind, name }) => [kind === "token" ? <code>{name}</code> : verbatim(name), kind]),
      ...response.warnings.map((warning) => [warning, ""]), // about holders that the user may not see
    ];
  };
  return (
    <OnDemandTable
      title="Who has this policy?"
      submitLabel="Show policy holders"
      headers={["Name", "Type"]}
      emptyText="No one has this policy yet."
      load={load}
    />
  );
}
