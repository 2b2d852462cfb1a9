// Hash-based routing. A route is `#/page/path`. Also guards against navigating away from unsaved changes.

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { encodePath } from "./api";
import { type Warning, warnings } from "./warnings";

/** Build the href of a route from its segments. */
export const routeHref = (...segments: string[]): string => `#/${segments.map(encodePath).join("/")}`;

/** The warnings that existed at the user's last action. Later ones belong to the page to which that action leads. */
let seenWarnings: Warning[] = [];
let isOwnNavigation = false;

export const navigate = (...segments: string[]): void => {
  isOwnNavigation = location.hash !== routeHref(...segments);
  location.hash = routeHref(...segments);
};

/** The element id of the detail pane next to a list. */
export const DETAIL_PANE_ID = "detail";

/** Focus the detail pane, or else the main content, so that keyboard and screen reader users start there. */
export const focusContent = (): void =>
  (document.getElementById(DETAIL_PANE_ID) ?? document.getElementById("content"))?.focus();

/** A question to ask before unsaved changes are discarded. */
export interface Prompt {
  message: string;
}

/** One for each component that has unsaved changes, the newest last. */
let prompts: Prompt[] = [];

export const currentPrompts = (): readonly Prompt[] => prompts;

/** Return true if there are no unsaved changes, or if the user agrees to discard them. */
export function confirmDiscarding(): boolean {
  const newest = prompts.at(-1);
  return !newest || confirm(newest.message);
}

/** Let the user leave the page without a confirmation, because its edits cannot be saved. */
export function abandonUnsavedChanges(): void {
  prompts = [];
}

/** Go to another route after the page's object was deleted. */
export function leaveDeletedObject(...segments: string[]): void {
  abandonUnsavedChanges();
  navigate(...segments);
}

/** Check whether there are unsaved changes, or a form with input that has not been submitted. */
export const hasUnsavedInput = (): boolean => Boolean(prompts.length || document.querySelector("form[data-typed]"));

/** While `isDirty`, ask for confirmation before the user navigates away or closes the tab. */
export function useUnsavedChangesWarning(isDirty: boolean, message = "Leave without saving your changes?"): void {
  useLayoutEffect(() => {
    if (!isDirty) return;
    const prompt = { message };
    const preventUnload = (event: Event): void => void (prompts.includes(prompt) && event.preventDefault());
    prompts = [...prompts, prompt];
    addEventListener("beforeunload", preventUnload);
    return () => {
      prompts = prompts.filter((other) => other !== prompt);
      removeEventListener("beforeunload", preventUnload);
    };
  }, [isDirty, message]);
}

/** Parse the URL's hash into a page name and a decoded path. */
function currentRoute(): { page: string; path: string } {
  const [, page = "", ...rest] = location.hash.split("/");
  try {
    return { page, path: decodeURIComponent(rest.join("/")) };
  } catch {
    return { page, path: "" };
  }
}

/** Track the current route. Navigation confirms unsaved changes, scrolls to the top and focuses the content. */
export function useRoute(): { page: string; path: string } {
  const [route, setRoute] = useState(currentRoute);
  useLayoutEffect(() => {
    const handleHashChange = ({ oldURL }: HashChangeEvent): void => {
      const keepsWarnings = isOwnNavigation;
      isOwnNavigation = false;
      if (!confirmDiscarding()) {
        history.pushState(null, "", oldURL);
        return;
      }
      warnings.set(keepsWarnings ? warnings.value.filter((warning) => !seenWarnings.includes(warning)) : []);
      setRoute(currentRoute());
      scrollTo(0, 0);
    };
    const listening = new AbortController();
    const options = { signal: listening.signal, capture: true };
    addEventListener("hashchange", handleHashChange, options);
    for (const type of ["click", "submit"]) addEventListener(type, () => (seenWarnings = warnings.value), options);
    return () => listening.abort();
  }, []);
  const previousRoute = useRef(route);
  useEffect(() => {
    if (previousRoute.current !== route) focusContent();
    previousRoute.current = route;
  }, [route]);
  return route;
}
