import type { JSX } from "preact";
import { Table } from "../components/table";

/** A node in `sys/ha-status`. */
export interface HaNode {
  hostname: string;
  api_address: string;
  cluster_address: string;
  active_node: boolean;
}

/** Renders a table of the unsealed servers that share a database, with the active server first. */
export function HaNodesTable({ nodes }: { nodes: HaNode[] }): JSX.Element {
  const sorted = [...nodes].sort(
    (a, b) => Number(b.active_node) - Number(a.active_node) || a.api_address.localeCompare(b.api_address),
  );
  return (
    <>
      <Table
        headers={["Host", "API address", "Cluster address", "Role"]}
        emptyText="You do not have permission to view the nodes."
        rows={sorted.map((node) => [
          node.hostname,
          node.api_address,
          node.cluster_address,
          node.active_node ? <strong>active</strong> : "standby",
        ])}
      />
      <p>These servers share a PostgreSQL database. Sealed and stopped servers are not listed.</p>
    </>
  );
}
