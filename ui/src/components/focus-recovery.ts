const isFocusable = (element: Element): boolean =>
  element.isConnected && element.checkVisibility() && !element.matches(":disabled");

/**
 * Restore the focus when the focused element is re-enabled, or move it to the enclosing container when the element
 * disappears. Otherwise keyboard and screen reader users would have to start again at the top of the page.
 */
export function installFocusRecovery(): void {
  let lastFocused: HTMLElement | null = null;
  let ancestors: HTMLElement[] = [];
  addEventListener("focusin", (event) => {
    [lastFocused = null, ...ancestors] = event.composedPath().filter((element) => element instanceof HTMLElement);
  });
  addEventListener("focusout", () =>
    setTimeout(() => {
      // Blurred deliberately.
      if (lastFocused && isFocusable(lastFocused) && document.activeElement === document.body) lastFocused = null;
    }),
  );
  new MutationObserver(() => {
    const active = document.activeElement;
    if (!lastFocused || (active !== document.body && (active !== lastFocused || isFocusable(lastFocused)))) return;
    if (isFocusable(lastFocused)) return lastFocused.focus({ preventScroll: true });
    if (lastFocused.isConnected && lastFocused.matches(":disabled")) return; // wait until it is enabled again
    const container = ancestors.find((element) => isFocusable(element) && element.matches("dialog, main, #detail"));
    (container ?? document.getElementById("content"))?.focus({ preventScroll: true });
  }).observe(document.body, {
    subtree: true,
    childList: true,
    attributes: true,
    attributeFilter: ["disabled", "hidden"],
  });
}
