import { useCallback, useEffect, useState } from "preact/hooks";
import { onPermissionsChanged } from "../capabilities";

export interface Query<T> {
  value?: T;
  error?: Error;
  reload: () => void;
}

/**
 * Run `load` on mount, and again when `deps` or the user's permissions change or `reload` is called. The previous
 * result stays available while reloading.
 */
export function useQuery<T>(load: () => Promise<T>, deps: unknown[]): Query<T> {
  const [state, setState] = useState<{ value?: T; error?: Error }>({});
  const [reloadCount, setReloadCount] = useState(0);
  useEffect(() => {
    let isCurrent = true;
    load().then(
      (value) => isCurrent && setState({ value }),
      (error: Error) => isCurrent && setState({ error }),
    );
    return () => {
      isCurrent = false;
    };
  }, [...deps, reloadCount]);
  const reload = useCallback(() => setReloadCount((count) => count + 1), []);
  useEffect(() => onPermissionsChanged(reload), []);
  return { ...state, reload };
}

/** Call `reload` at this interval while the tab is visible. */
export function usePolling(reload: () => void, seconds: number): void {
  useEffect(() => {
    const timer = setInterval(() => document.hidden || reload(), seconds * 1000);
    return () => clearInterval(timer);
  }, [reload, seconds]);
}
