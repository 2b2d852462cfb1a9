import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { useStore } from "../store";
import { warnings } from "../warnings";
import { Button } from "./button";
import { WarningList } from "./warning-list";

/**
 * Shows the warnings about changes, until they are dismissed, the user leaves the page, or the same request succeeds
 * without them. A dialog sets `onlyNew`, to omit those from before it was opened.
 */
export function ServerWarnings({ onlyNew = false }: { onlyNew?: boolean }): JSX.Element {
  const [earlier] = useState(onlyNew ? warnings.value : []);
  const shown = useStore(warnings).filter((warning) => !earlier.includes(warning));
  const texts = [...new Set(shown.map(({ text }) => text))];
  const elementRef = useRef<HTMLElement>(null);
  const content = texts.join();
  useEffect(() => void elementRef.current?.scrollIntoView({ block: "nearest" }), [content]);
  return (
    <div aria-live="polite">
      {texts.length ? (
        <section class="card warnings" aria-label="Warnings" ref={elementRef}>
          <WarningList warnings={texts} />
          <Button
            label="Dismiss"
            onClick={() => warnings.set(warnings.value.filter((each) => !shown.includes(each)))}
          />
        </section>
      ) : null}
    </div>
  );
}
