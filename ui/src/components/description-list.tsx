import type { ComponentChildren, JSX } from "preact";
import "./description-list.css";

/** Renders pairs of label and content, skipping those whose content is null. */
export function DescriptionList({ items }: { items: [string, ComponentChildren][] }): JSX.Element {
  return (
    <dl class="facts">
      {items.map(([name, content]) =>
        content == null ? null : (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{content}</dd>
          </div>
        ),
      )}
    </dl>
  );
}
