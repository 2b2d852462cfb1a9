// Writes imported secrets without overwriting existing ones.

import { ApiError, get, hasStatus, post } from "../api";
import type { KvMount } from "../secrets/kv";
import type { PlannedSecret } from "./plan";

const MAX_CONCURRENT_WRITES = 4;

export interface ImportOutcome {
  written: string[];

  alreadyExisted: string[];
  failed: [string, Error][];
}

/** Check whether a secret exists, even if its latest version is deleted. */
async function secretExists(kv: KvMount, path: string): Promise<boolean> {
  try {
    await get(kv.encodedApiPath("data", path));
    return true;
  } catch (error) {
    if (error instanceof ApiError && hasStatus(error, 404)) return "metadata" in error.data;
    throw error;
  }
}

/** Write a secret unless it exists. Returns whether it was written. */
async function createIfAbsent(kv: KvMount, { path, values }: PlannedSecret): Promise<boolean> {
  if (!kv.versioned) {
    if (await secretExists(kv, path)) return false;
    await post(kv.encodedApiPath("data", path), values);
    return true;
  }
  try {
    await post(kv.encodedApiPath("data", path), { data: values, options: { cas: 0 } });
    return true;
  } catch (error) {
    if (hasStatus(error, 400) && (await secretExists(kv, path).catch(() => false))) return false;
    throw error;
  }
}

/** Write secrets concurrently, collecting failures instead of throwing. `onProgress` gets the number processed. */
export async function importSecrets(
  kv: KvMount,
  secrets: PlannedSecret[],
  onProgress: (doneCount: number) => void,
): Promise<ImportOutcome> {
  const outcome: ImportOutcome = { written: [], alreadyExisted: [], failed: [] };
  const queue = [...secrets];
  let doneCount = 0;
  const worker = async (): Promise<void> => {
    for (let secret = queue.shift(); secret; secret = queue.shift()) {
      try {
        ((await createIfAbsent(kv, secret)) ? outcome.written : outcome.alreadyExisted).push(secret.path);
      } catch (error) {
        outcome.failed.push([secret.path, error as Error]);
      }
      onProgress(++doneCount);
    }
  };
  await Promise.all(Array.from({ length: MAX_CONCURRENT_WRITES }, worker));
  return outcome;
}
