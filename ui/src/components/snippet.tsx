import { Copy, Download, Eye, EyeOff } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { Button } from "./button";
import { copyToClipboard } from "./clipboard";
import { saveTextAsFile } from "./download";
import "./snippet.css";

const MASK = "••••••••••";

interface Props {
  /** What the text is, such as `agent.hcl`. The copy button is named "Copy LABEL". */
  label: string;
  /** Build it with the functions in `quoting.ts` wherever it contains a user's input. */
  text: string;
  /** If set, the text can also be downloaded as a file with this name. */
  fileName?: string;
  /** Secrets within the text. They are masked on screen until revealed, and are always included in copies. */
  secrets?: string[];
  /** Offer only the buttons, for text that nobody reads, such as a certificate. */
  hideText?: boolean;
  /** A note below the text, such as where to put it. */
  children?: ComponentChildren;
}

/** Renders configuration or commands for the user to copy. */
export function Snippet({ label, text, fileName, secrets = [], hideText, children }: Props): JSX.Element {
  const [revealed, setRevealed] = useState(false);
  const containedSecrets = secrets.filter((secret) => secret && text.includes(secret));
  const hasSecret = containedSecrets.length > 0;
  const displayed = revealed
    ? text
    : containedSecrets.reduce((masked, secret) => masked.replaceAll(secret, MASK), text);
  return (
    <figure class="snippet" aria-label={label}>
      <div>
        <strong>{label}</strong>
        {hasSecret ? (
          <Button
            label={`${revealed ? "Hide" : "Show"} ${label}`}
            icon={revealed ? EyeOff : Eye}
            iconOnly
            kind="bare"
            onClick={() => setRevealed(!revealed)}
          />
        ) : null}
        {fileName ? (
          <Button
            label={`Download ${label}`}
            icon={Download}
            iconOnly
            kind="bare"
            onClick={() => saveTextAsFile(text, fileName)}
          />
        ) : null}
        <Button
          label={`Copy ${label}`}
          icon={Copy}
          iconOnly
          kind="bare"
          onClick={() => void copyToClipboard(text, label, hasSecret)}
        />
      </div>
      {hideText ? null : <pre tabIndex={0}>{displayed}</pre>}
      {children ? <figcaption class="quiet">{children}</figcaption> : null}
    </figure>
  );
}
