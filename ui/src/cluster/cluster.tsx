import type { JSX } from "preact";
import { get } from "../api";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { usePolling, useQuery } from "../components/use-query";
import type { SealStatus } from "../dashboard/seal-status";
import { session } from "../session";
import { CommitLatencyChart } from "./commit-chart";
import type { CommitTrace } from "./commit-latency";
import { type HaNode, HaNodesTable } from "./ha-nodes";
import { type Member, MembersTable } from "./members";
import { readIfAllowed } from "./server-state";

const POLL_INTERVAL_SECONDS = 3;

interface LeaderStatus {
  ha_enabled: boolean;
  is_self: boolean;
  leader_address: string;
}

/** Shows the cluster's nodes and, on a Raft leader, recent commit latencies. Polls for updates. */
export function ClusterPage(): JSX.Element {
  const query = useQuery(async () => {
    const [status, leader] = await Promise.all([get<SealStatus>("sys/seal-status"), get<LeaderStatus>("sys/leader")]);
    const isRaft = status.storage_type === "raft";
    const [state, traces, haStatus] = await Promise.all([
      isRaft ? readIfAllowed<{ servers?: Record<string, Member> }>("sys/storage/raft/autopilot/state") : null,
      isRaft && leader.is_self ? readIfAllowed<{ commits: CommitTrace[] }>("sys/storage/raft/commits?limit=100") : null,
      !isRaft && leader.ha_enabled ? readIfAllowed<{ nodes: HaNode[] }>("sys/ha-status") : null,
    ]);
    const nodes = haStatus?.nodes ?? [];
    return { status, leader, nodes, members: state && Object.values(state.servers ?? {}), commits: traces?.commits };
  }, []);
  usePolling(query.reload, POLL_INTERVAL_SECONDS);
  return (
    <>
      <PageTitle text="Cluster" />
      <QueryResult query={query}>
        {({ status, leader, nodes, members, commits }) =>
          status.storage_type === "raft" ? (
            <>
              {members ? <MembersTable members={members} /> : <Unavailable subject="the nodes" />}
              {!leader.is_self ? (
                <LeaderLink address={leader.leader_address} />
              ) : commits ? (
                <CommitLatencyChart commits={commits} />
              ) : (
                <Unavailable subject="the commit latency" />
              )}
            </>
          ) : leader.ha_enabled ? (
            <HaNodesTable nodes={nodes} />
          ) : (
            <p>This server is not part of a cluster. It uses {status.storage_type} storage.</p>
          )
        }
      </QueryResult>
    </>
  );
}

/** Says why `readIfAllowed` has returned nothing. */
function Unavailable({ subject }: { subject: string }): JSX.Element {
  return (
    <p class="quiet">
      {session.namespace
        ? `You can view ${subject} only in the root namespace.`
        : `You do not have permission to view ${subject}.`}
    </p>
  );
}

/** Renders a link to the leader's cluster page, since only the leader has commit timings. */
export function LeaderLink({ address }: { address: string }): JSX.Element {
  return (
    <p>
      Commit latency is measured on the leader.{" "}
      {/^https?:\/\//.test(address) ? (
        <a href={`${address}/ui/#/cluster`} rel="noreferrer">
          Open the leader's UI
        </a>
      ) : null}
    </p>
  );
}
