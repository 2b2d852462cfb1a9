import type { JSX } from "preact";
import "./steps.css";

interface Props {
  /** Pairs of title and one-sentence description. Phones show only the titles, so keep them short. */
  steps: readonly (readonly [string, string])[];
  /** The index of the current step. */
  current: number;
}

/** Renders the numbered steps of a guide, and marks the completed ones and the current one. */
export function Steps({ steps, current }: Props): JSX.Element {
  return (
    <ol class="steps">
      {steps.map(([title, description], index) => (
        <li
          key={title}
          class={index < current ? "done" : undefined}
          aria-current={index === current ? "step" : undefined}
        >
          <strong>{title}</strong>
          <small class="quiet">{description}</small>
        </li>
      ))}
    </ol>
  );
}
