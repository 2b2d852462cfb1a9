import type { ComponentChildren, JSX } from "preact";
import { useEffect } from "preact/hooks";
import { hasVerbatim } from "../translation";

export function setWindowTitle(text: string): void {
  document.title = `${text} – Caveau`;
}

interface Props {
  text: string;
  /** A one-line description of the page. */
  description?: ComponentChildren;
  /** Buttons next to the heading. */
  children?: ComponentChildren;
}

/** Renders the page heading and sets the window title. */
export function PageTitle({ text, description, children }: Props): JSX.Element {
  useEffect(() => {
    // Part of a window's title cannot be kept from a translator, so such a page keeps the title of its view.
    if (!hasVerbatim(text)) setWindowTitle(text);
  }, [text]);
  return (
    <div class="page-head">
      <div>
        <h1>{text}</h1>
        {description ? <p>{description}</p> : null}
      </div>
      {children ? <div class="buttons">{children}</div> : null}
    </div>
  );
}
