import type { JSX } from "preact";
import { Table } from "../components/table";
import { formatDuration, parseGoDuration } from "../format";

/** A node in the autopilot state. */
export interface Member {
  id: string;
  address: string;
  status: string;
  healthy: boolean;
  /** "left" while the leader has no connection to it. */
  node_status: string;
  /** A sealed member can take part in Raft, but serves no requests. */
  sealed?: boolean;
  last_index: number;
  last_contact: string;
}

export const isServing = (member: Member): boolean => member.healthy && !member.sealed;

/** Most sealed nodes have no certificate for the cluster port, so the leader cannot tell them from stopped ones. */
const describeUnhealthy = (member: Member): string =>
  member.node_status === "left" ? "sealed or unreachable" : "unhealthy";

/** Renders a table of the nodes with their health and replication lag. */
export function MembersTable({ members }: { members: Member[] }): JSX.Element {
  const highestIndex = Math.max(...members.map((member) => member.last_index));
  const formatLogPosition = ({ last_index: index }: Member): string =>
    index < highestIndex ? `${index}, ${highestIndex - index} behind` : `${index}`;
  return (
    <Table
      headers={["Node", "Address", "Role", "Health", "Log index", "Last contact"]}
      emptyText="The leader has not reported any nodes yet."
      rows={members.map((member) => [
        member.id,
        member.address,
        member.status === "leader" ? <strong>leader</strong> : member.status,
        <span class={isServing(member) ? "good" : "bad"}>
          {member.sealed ? "sealed" : member.healthy ? "healthy" : describeUnhealthy(member)}
        </span>,
        formatLogPosition(member),
        member.status === "leader" ? "" : `${formatDuration(parseGoDuration(member.last_contact))} ago`,
      ])}
    />
  );
}
