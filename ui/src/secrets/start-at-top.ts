import { useEffect } from "preact/hooks";
import { focusContent } from "../router";

/** Scroll to the top and focus the content, on mount and when `deps` replace one view of a secret with another. */
export function useStartAtTop(...deps: unknown[]): void {
  useEffect(() => {
    if (!document.activeElement?.closest("dialog, .entry")) focusContent(); // a field may have taken the focus
    scrollTo(0, 0);
    // eslint-disable-next-line react-hooks/exhaustive-deps -- The effect uses none of them.
  }, deps);
}
