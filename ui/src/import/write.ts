// Writes imported secrets without overwriting existing ones.

import { type Data, hasStatus } from "../api";
import { diffSecrets } from "../secrets/diff";
import type { KvMount } from "../secrets/kv";
import { createSecret, readSecretData } from "../secrets/secrets-api";
import { numberedPath, type PlannedSecret } from "./plan";

const MAX_CONCURRENT_WRITES = 4;
const MAX_NUMBERED_NAMES = 1000;

/** Paths, by what became of their entries. */
export interface ImportOutcome {
  written: string[];
  /** Those of `written` that got a number, because another secret has their name. */
  renamed: string[];
  /** These exist with the same values. */
  alreadyExisted: string[];
  /** These exist, and the user may not read them, so they may have other values. */
  unreadable: string[];
  cancelled: string[];
  failed: [string, Error][];
}

/** Compare an existing secret with the values of an entry. */
async function compare(kv: KvMount, path: string, values: Data): Promise<"same" | "different" | "unreadable"> {
  try {
    const { data } = await readSecretData(kv, path, 0);
    const differences = diffSecrets((kv.versioned ? data.data : data) as Data, values);
    return differences.every(({ kind }) => kind === "same") ? "same" : "different";
  } catch (error) {
    if (hasStatus(error, 404)) return "different"; // Its latest version is deleted.
    if (hasStatus(error, 403)) return "unreadable";
    throw error;
  }
}

/**
 * Write secrets concurrently until `signal` aborts, collecting failures instead of throwing. `onProgress` gets the
 * number processed.
 */
export async function importSecrets(
  kv: KvMount,
  secrets: PlannedSecret[],
  onProgress: (doneCount: number) => void,
  signal: AbortSignal,
): Promise<ImportOutcome> {
  const outcome: ImportOutcome = {
    written: [],
    renamed: [],
    alreadyExisted: [],
    unreadable: [],
    cancelled: [],
    failed: [],
  };
  const plannedPaths = new Set(secrets.map(({ path }) => path));
  const importSecret = async ({ path: plannedPath, basePath, values }: PlannedSecret): Promise<unknown> => {
    for (let number = 1; number <= MAX_NUMBERED_NAMES; number++) {
      const path = number === 1 ? plannedPath : numberedPath(basePath, number);
      if (number > 1 && plannedPaths.has(path)) continue;
      if (await createSecret(kv, path, values)) {
        if (number > 1) outcome.renamed.push(path);
        return outcome.written.push(path);
      }
      const comparison = await compare(kv, path, values);
      if (comparison !== "different") return outcome[comparison === "same" ? "alreadyExisted" : comparison].push(path);
    }
    throw new Error("Too many secrets have this name. Import the file into another folder.");
  };
  const queue = [...secrets];
  let doneCount = 0;
  const worker = async (): Promise<void> => {
    while (queue.length && !signal.aborted) {
      const secret = queue.shift() as PlannedSecret;
      await importSecret(secret).catch((error: Error) => outcome.failed.push([secret.path, error]));
      onProgress(++doneCount);
    }
  };
  await Promise.all(Array.from({ length: MAX_CONCURRENT_WRITES }, worker));
  return { ...outcome, cancelled: queue.map(({ path }) => path) };
}
