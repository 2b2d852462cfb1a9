// Decides when a page's queries reload: after every write, but not while that could remove a result from the page.

/** Orders the changes, holds and listeners below. */
let lastTick = 0;
export const tick = (): number => ++lastTick;

let lastChange = 0;

/** Check whether there has been a write since `since`, or another event after which loaded data may be outdated. */
export const isOutdated = (since: number): boolean => lastChange > since;

const holds = new Set<number>();

/** Check whether a hold has begun after `since`. A component that is newer than a result cannot contain it. */
export const isPageHeld = (since = 0): boolean => [...holds].some((hold) => hold > since);

const listeners = new Set<() => void>();
const notify = (): void => listeners.forEach((listener) => listener());

/** Postpone refreshes, and the login page of an expired session, until the returned function is called. */
export function holdPage(): () => void {
  const hold = tick();
  holds.add(hold);
  return () => {
    holds.delete(hold);
    // One hold follows another: a write, then the form that has sent it, and then the form's result.
    setTimeout(notify);
  };
}

/** Reload all queries, as soon as nothing holds them. */
export function markPageOutdated(): void {
  lastChange = tick();
  notify();
}

/** Call `refresh` after each change, for a component that was created at `since`. Returns a function that stops. */
export function onRefresh(since: number, refresh: () => void): () => void {
  let refreshedAt = since;
  const listener = (): void => {
    if (isPageHeld(since) || !isOutdated(refreshedAt)) return;
    refreshedAt = tick();
    refresh();
  };
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/** Run `task` now, or when the last hold has been released. */
export function whenPageIsReleased(task: () => void): void {
  const listener = (): void => {
    if (isPageHeld()) return;
    listeners.delete(listener);
    task();
  };
  listeners.add(listener);
  listener();
}
