import { Dices, Eye, EyeOff, X } from "lucide-preact";
import type { JSX } from "preact";
import { Button } from "../components/button";
import { Field } from "../components/field";
import { verbatim } from "../translation";
import { type EditorRow, withMask, withTypedText } from "./editor-rows";
import { isTotp } from "./value-kinds";

interface Props {
  row: EditorRow;
  /** Counted from 1. */
  position: number;
  autofocus: boolean;
  /** Whether the row differs from the stored secret. */
  edited: boolean;
  onChange: (patch: Partial<EditorRow>) => void;
  onRemove: () => void;
  onGenerate: () => void;
}

function valueHint({ key, text, masked, replacedText }: EditorRow): string | undefined {
  if (isTotp(key, text)) return "Enter the TOTP key that the site shows next to its QR code, or the otpauth:// URL.";
  if (/^.+\n$/.test(text)) return "This value ends with a line break.";
  const hints = [
    /^[^\S\r\n].*$/.test(text) && "This value starts with a space.",
    /[^\S\r\n]$/.test(text) && "This value ends with a space.",
    replacedText && "This replaces the hidden value. Clear the field to keep that value.",
  ].filter(Boolean);
  if (hints.length) return hints.join(" ");
  // A textarea turns CR and CRLF into LF.
  if (!masked && text.includes("\r")) return "An edit removes the carriage returns. To keep them, edit as JSON.";
  return undefined;
}

/** Check whether a row has a masked value of one line, or a replacement of one line for it. */
const looksLikeOneLine = ({ text, masked, replacedText }: EditorRow): boolean =>
  (masked || replacedText !== "") && !(text + replacedText).includes("\n");

/** In a field that looks like it has one line, Enter submits the form. */
function submitOnEnter(event: KeyboardEvent): void {
  if (event.key !== "Enter" || event.isComposing || event.shiftKey) return;
  event.preventDefault();
  (event.target as HTMLTextAreaElement).form?.requestSubmit();
}

/** Renders the key and value fields of one row in the secret editor. */
export function EditorRowFields({
  row,
  position,
  autofocus,
  edited,
  onChange,
  onRemove,
  onGenerate,
}: Props): JSX.Element {
  const { key, text, json, masked } = row;
  const valueLabel = json ? "Value (JSON)" : "Value";
  return (
    <div class={edited ? "entry edited" : "entry"}>
      <Field
        label="Name"
        aria-label={`Name ${position}`}
        multiline
        size={1}
        value={key}
        onKeyDown={submitOnEnter}
        onValueChange={(key) => onChange({ key: key.replace(/[\r\n]/g, ""), suggested: false })}
      />
      {/* A masked value is not in the field, because screen readers ignore a mask that is only a style. A password
          field would drop line breaks, and the browser would offer to save it. */}
      <Field
        label={valueLabel}
        aria-label={key ? `${valueLabel} of ${verbatim(key)}` : `${valueLabel} ${position}`}
        multiline
        size={!masked && text.includes("\n") ? 6 : 1}
        value={masked ? "" : text}
        placeholder={masked ? "••••••••••" : undefined}
        title={masked ? "This value is hidden. Type to replace it, or show it to edit it." : undefined}
        hint={valueHint(row)}
        autofocus={autofocus}
        onKeyDown={looksLikeOneLine(row) ? submitOnEnter : undefined}
        onValueChange={(text) => onChange(withTypedText(row, text))}
      />
      <span class="buttons">
        <Button
          label={`${masked ? "Show" : "Hide"} ${verbatim(key) || "this value"}`}
          icon={masked ? Eye : EyeOff}
          iconOnly
          kind="bare"
          disabled={!masked && !withMask(row, true).masked}
          onClick={() => onChange({ masked: !masked })}
        />
        <Button
          label={`Generate ${verbatim(key) || "a value"}`}
          icon={Dices}
          iconOnly
          kind="bare"
          onClick={onGenerate}
        />
        <Button
          label={`Remove ${verbatim(key) || "this value"}`}
          icon={X}
          iconOnly
          kind="bare"
          disabled={!key && !text}
          onClick={onRemove}
        />
      </span>
    </div>
  );
}
