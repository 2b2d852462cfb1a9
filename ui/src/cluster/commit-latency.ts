// Attributes the latency of a Raft commit to disks, network and processing.

/** The timings of one commit as measured by the leader, in seconds. */
export interface CommitTrace {
  index: number;
  queue: number;
  write: number;
  fsync: number;
  /** From the leader's own fsync until a quorum has the entry on disk. */
  quorum: number;
  apply: number;
  total: number;
  followers: Record<string, { round_trip: number; fsync: number }>;
}

export const LATENCY_PARTS = [
  ["disk", "the leader's disk"],
  ["network", "the network"],
  ["others", "the followers' disks"],
  ["program", "processing"],
] as const;

export type LatencyPart = (typeof LATENCY_PARTS)[number][0];

/** Split a commit's latency into the leader's disk, the network, the followers' disks and processing, in seconds. */
export function breakDownLatency({
  queue,
  write,
  fsync,
  quorum,
  apply,
  followers,
}: CommitTrace): Record<LatencyPart, number> {
  const byRoundTrip = Object.values(followers).sort((a, b) => a.round_trip - b.round_trip);
  // The follower that completed the quorum.
  const quorumFollower = byRoundTrip[Math.floor((byRoundTrip.length + 1) / 2) - 1];
  const diskFraction = quorumFollower?.round_trip ? Math.min(quorumFollower.fsync / quorumFollower.round_trip, 1) : 0;
  return {
    disk: write + fsync,
    network: quorumFollower ? quorum * (1 - diskFraction) : 0,
    others: quorumFollower ? quorum * diskFraction : 0,
    program: queue + apply + (quorumFollower ? 0 : quorum),
  };
}
