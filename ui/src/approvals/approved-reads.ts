// Each read under a control group needs its own approval, which only the user may request, and never a refresh.

/** A read that was approved before has not been repeated, because the user has not asked for it. */
export class OutdatedApprovalError extends Error {
  constructor() {
    super("These values may have changed since you read them. Reading them again requires another approval.");
  }
}

/** The digests of the reads that have needed an approval. */
const digests = new Set<string>();

/** Whether the page has been refreshed since the user's last action. */
let isRefreshing = false;

function endRefresh(): void {
  isRefreshing = false;
}

export const approvedReads = {
  add: (digest: string): void => void digests.add(digest),
  beginRefresh(): void {
    isRefreshing = true;
    for (const type of ["click", "submit", "hashchange"]) addEventListener(type, endRefresh, true);
  },
  /** Throw OutdatedApprovalError if a refresh is about to repeat one of them. */
  rejectRepetition(digest: () => string): void {
    if (isRefreshing && digests.size && digests.has(digest())) throw new OutdatedApprovalError();
  },
};
