import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { WARNINGS_EVENT } from "../api";
import { Button } from "./button";
import { WarningList } from "./warning-list";

type WarningsByPath = Record<string, string[]>;

/** Shows the warnings about saved changes, until they are dismissed or the same object is saved without them. */
export function ServerWarnings(): JSX.Element {
  const [byPath, setByPath] = useState<WarningsByPath>({});
  const elementRef = useRef<HTMLElement>(null);
  const warnings = [...new Set(Object.values(byPath).flat())];
  useEffect(() => {
    const add = (event: Event): void =>
      setByPath((old) => ({ ...old, ...(event as CustomEvent<WarningsByPath>).detail }));
    addEventListener(WARNINGS_EVENT, add);
    return () => removeEventListener(WARNINGS_EVENT, add);
  }, []);
  useEffect(() => void elementRef.current?.scrollIntoView({ block: "nearest" }), [warnings.join()]);
  return (
    <div aria-live="polite">
      {warnings.length ? (
        <section class="card warnings" aria-label="Warnings" ref={elementRef}>
          <WarningList warnings={warnings} />
          <Button label="Dismiss" onClick={() => setByPath({})} />
        </section>
      ) : null}
    </div>
  );
}
