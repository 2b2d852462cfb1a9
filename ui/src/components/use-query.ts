import { useCallback, useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { ApprovalRequiredError, hasStatus } from "../api";
import { approvedReads, OutdatedApprovalError } from "../approvals/approved-reads";
import { isOutdated, isPageHeld, onRefresh, tick } from "../refresh";
import { currentPrompts } from "../router";
import { Store } from "../store";
import { isSameValue } from "./same-value";

export interface Query<T> {
  /** The result for the current dependencies. See `survives` for what a failed reload does to it. */
  value?: T;
  /** The last result for any dependencies, to avoid flicker while `value` loads. Never act on it. */
  previous?: T;
  /** If no component reads this, `LoadFailures` shows it. */
  error?: Error;
  reload: () => void;
}

/** The failed queries whose errors no component has read. */
export const unhandledFailures = new Store<{ error: Error; reload: () => void }[]>([]);

/** The delay before the single retry after a network error. Phones drop requests when they switch networks. */
const RETRY_DELAY_MS = 300;

async function loadWithRetry<T>(load: () => Promise<T>, isWanted: () => boolean): Promise<T> {
  try {
    return await load();
  } catch (error) {
    if (!hasStatus(error, 0)) throw error;
    await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS));
    if (!isWanted()) throw error;
    return load();
  }
}

/** Return the same object for as long as `value` has the same contents. */
function useStable<T>(value: T): T {
  const ref = useRef(value);
  if (!isSameValue(ref.current, value)) ref.current = value;
  return ref.current;
}

/** Have `LoadFailures` show an error, unless `isHandled` returns true after the rendering. */
export function useFailureNotice(error: Error | undefined, reload: () => void, isHandled = (): boolean => false): void {
  const latest = useRef({ reload, isHandled });
  latest.current = { reload, isHandled };
  useLayoutEffect(() => {
    if (!error || latest.current.isHandled()) return;
    const failure = { error, reload: () => latest.current.reload() };
    unhandledFailures.set([...unhandledFailures.value, failure]);
    return () => unhandledFailures.set(unhandledFailures.value.filter((other) => other !== failure));
  }, [error]);
}

/** Check whether a query's value stays after a reload has failed. The components that depend on it go with it. */
function survives(error: Error): boolean {
  if (isPageHeld()) return true;
  if (error instanceof ApprovalRequiredError || error instanceof OutdatedApprovalError)
    return currentPrompts().length > 0; // unsaved edits
  return !hasStatus(error, 403, 404);
}

/** Call `listener` when the page's queries reload, to discard data that was not loaded by a query. */
export function useRefreshListener(listener: () => void): void {
  const latest = useRef(listener);
  latest.current = listener;
  const [createdAt] = useState(tick);
  useEffect(() => onRefresh(createdAt, () => latest.current()), [createdAt]);
}

/**
 * Run `load` on mount, and again when `deps` change, after any write, and when `reload` is called. It may run more
 * often than that, so it must not change anything, and never generate or consume a credential. Arrays and objects
 * in `deps` are compared by their contents. During a reload, the value stays, and so do the dialogs that depend on it.
 */
export function useQuery<T>(load: () => Promise<T>, deps: unknown[]): Query<T> {
  const subject = useStable(deps);
  const latestLoad = useRef(load);
  latestLoad.current = load;
  const [state, setState] = useState<{ subject?: object; value?: T; error?: Error }>({});
  const [reloadCount, setReloadCount] = useState(0);
  const loadedAt = useRef(Infinity);
  useEffect(() => {
    let isCurrent = true;
    loadedAt.current = tick();
    const fail = (error: Error): void =>
      setState((old) => {
        const keepsValue = old.subject === subject && survives(error);
        return { subject, error, value: keepsValue ? old.value : undefined };
      });
    loadWithRetry(latestLoad.current, () => isCurrent).then(
      (value) => isCurrent && setState({ subject, value }),
      (error: Error) => isCurrent && fail(error),
    );
    return () => {
      isCurrent = false;
    };
  }, [subject, reloadCount]);
  const reload = useCallback(() => setReloadCount((count) => count + 1), []);
  useRefreshListener(() => {
    if (!isOutdated(loadedAt.current)) return;
    approvedReads.beginRefresh();
    reload();
  });

  const { value, error } = state.subject === subject ? state : {};
  const readError = useRef<Error | undefined>(undefined);
  useFailureNotice(error, reload, () => readError.current === error);
  return {
    value,
    previous: state.value,
    reload,
    get error() {
      return (readError.current = error);
    },
  };
}

/** Call `reload` at this interval while the tab is visible. */
export function usePolling(reload: () => void, seconds: number): void {
  useEffect(() => {
    const timer = setInterval(() => document.hidden || reload(), seconds * 1000);
    return () => clearInterval(timer);
  }, [reload, seconds]);
}
