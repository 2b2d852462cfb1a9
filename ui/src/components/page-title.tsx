import type { ComponentChildren, JSX } from "preact";
import { useEffect } from "preact/hooks";

/** Set the title of the window. */
export function useWindowTitle(text: string): void {
  useEffect(() => {
    document.title = `${text} – Caveau`;
  }, [text]);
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
  useWindowTitle(text);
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
