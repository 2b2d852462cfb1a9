// The causes of a Raft commit's latency, as the leader has measured them.

/** The timings of one commit, in seconds. A leader of 0.10.0 sends no `parts`. */
export interface CommitTrace {
  index: number;
  total: number;
  parts?: Record<Exclude<LatencyPart, "unexplained">, number>;
}

export const LATENCY_PARTS = [
  ["disk", "the disk"],
  ["network", "the network"],
  ["waiting", "waiting for other commits"],
  ["program", "processing"],
  ["unexplained", "unexplained"],
] as const;

export type LatencyPart = (typeof LATENCY_PARTS)[number][0];

const NO_PARTS = { disk: 0, network: 0, waiting: 0, program: 0 };
const ROUNDING_SECONDS = 1e-6;

/** Return the measured parts of a commit's latency, and the rest, in seconds. */
export function breakDownLatency({ total, parts = NO_PARTS }: CommitTrace): Record<LatencyPart, number> {
  const rest = total - parts.disk - parts.network - parts.waiting - parts.program;
  return { ...parts, unexplained: rest > ROUNDING_SECONDS ? rest : 0 };
}
