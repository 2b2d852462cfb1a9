import { Dices, X } from "lucide-preact";
import type { JSX } from "preact";
import { Button } from "../components/button";
import { Field } from "../components/field";
import { verbatim } from "../translation";
import type { EditorRow } from "./editor-rows";
import { isNonSensitive, isTotp } from "./value-kinds";

interface Props {
  row: EditorRow;
  /** Counted from 1. */
  position: number;
  autofocus: boolean;
  visible: boolean;
  onChange: (patch: Partial<EditorRow>) => void;
  onRemove: () => void;
  onGenerate: () => void;
}

function valueHint({ key, text }: EditorRow): string | undefined {
  if (isTotp(key, text)) return "Enter the TOTP key that the site shows next to its QR code, or the otpauth:// URL.";
  return /^.+\n$/.test(text) ? "This value ends with a line break." : undefined;
}

/** Renders the key and value fields of one row in the secret editor. */
export function EditorRowFields({
  row,
  position,
  autofocus,
  visible,
  onChange,
  onRemove,
  onGenerate,
}: Props): JSX.Element {
  const { key, text, json, stored } = row;
  const valueLabel = json ? "Value (JSON)" : "Value";
  return (
    <div class="entry">
      <Field
        label="Name"
        aria-label={`Name ${position}`}
        value={key}
        onValueChange={(key) => onChange({ key, suggested: false })}
      />
      <Field
        label={valueLabel}
        aria-label={key ? `${valueLabel} of ${verbatim(key)}` : `${valueLabel} ${position}`}
        multiline
        size={text.includes("\n") ? 6 : 1}
        value={text}
        hint={valueHint(row)}
        autofocus={autofocus}
        class={visible || !stored || isNonSensitive(key, text) ? "" : "covered"}
        onValueChange={(text) => onChange({ text })}
      />
      <span class="buttons">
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
