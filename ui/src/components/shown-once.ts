import { useLayoutEffect } from "preact/hooks";
import { holdPage } from "../refresh";
import { useUnsavedChangesWarning } from "../router";

/** While `isHeld`, neither a write nor the expiry of the session replaces the page. */
export function useHeldPage(isHeld: boolean): void {
  useLayoutEffect(() => (isHeld ? holdPage() : undefined), [isHeld]);
}

/**
 * Keep a result that the server cannot return again on the page until the user leaves it, and ask `question` before
 * they do. There is no question once the result `isSaved`.
 */
export function useShownOnce(question: string, { isShown = true, isSaved = false } = {}): void {
  useHeldPage(isShown);
  useUnsavedChangesWarning(isShown && !isSaved, question);
}
