import type { SealStatus } from "./seal-status";

/** A problem in the response of `sys/storage/verify`. */
export interface StorageProblem {
  kind: string;
  name: string;
}

const MAX_NAMES = 5;

/** Summarize the storage problems in a seal status. Returns an empty string if there are none. */
export function describeStorageProblems(status: Partial<SealStatus>, problems: StorageProblem[]): string {
  const names = problems.filter(({ kind }) => kind === "entry" || kind === "file").map(({ name }) => name);
  const listed = names.slice(0, MAX_NAMES).join("; ") + (names.length > MAX_NAMES ? "; ..." : "");
  const sentences = [
    status.storage_damaged && (listed ? `Stored data is damaged: ${listed}.` : "Stored data is damaged."),
    status.storage_writes_lost && "Recent changes may have been lost, including revocations.",
    status.storage_writes_failing && "Changes cannot be saved. The disk may be full.",
    status.backup_failing && "The last automatic snapshot failed or is incomplete.",
  ].filter(Boolean);
  return sentences.length ? `${sentences.join(" ")} Run "caveau operator verify" to see how to fix this.` : "";
}
