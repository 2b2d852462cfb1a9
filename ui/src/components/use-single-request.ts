import { useEffect, useState } from "preact/hooks";
import type { Query } from "./use-query";

/**
 * Send a request that generates a credential when the component mounts. Unlike a query, it is repeated only if the user
 * asks for that after a failure, so a key never changes while the user copies it.
 */
export function useSingleRequest<T>(send: () => Promise<T>): Query<T> {
  const [result, setResult] = useState<{ value?: T; error?: Error }>({});
  const run = (): void => {
    setResult({});
    send().then(
      (value) => setResult({ value }),
      (error: Error) => setResult({ error }),
    );
  };
  // eslint-disable-next-line react-hooks/exhaustive-deps -- Each run generates another credential.
  useEffect(run, []);
  return { ...result, reload: run };
}
