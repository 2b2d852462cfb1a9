import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { Button } from "../components/button";
import { Field } from "../components/field";

interface Props {
  label: string;
  hint: string;
  items: string[];
  onChange: (items: string[]) => void;
}

const MAX_ROWS = 12;

/** Return the height of a text area that shows `text` and one more line. */
export const rowsFor = (text: string): number => Math.min(text.split("\n").length + 1, MAX_ROWS);

/** Renders a text area for each item of a list whose items can have several lines, such as SQL statements. */
export function MultilineListField({ label, hint, items, onChange }: Props): JSX.Element {
  const shown = items.length ? items : [""];
  return (
    <div>
      {shown.map((item, index) => (
        <Field
          key={index}
          label={index ? `${label} (${index + 1})` : label}
          hint={index === shown.length - 1 ? `${hint} Empty items are removed.` : ""}
          multiline
          size={rowsFor(item)}
          value={item}
          onValueChange={(text) => onChange(shown.map((other, otherIndex) => (otherIndex === index ? text : other)))}
        />
      ))}
      <Button
        label="Add an item"
        aria-label={`Add an item to ${label}`}
        icon={Plus}
        kind="bare"
        onClick={() => onChange([...shown, ""])}
      />
    </div>
  );
}
