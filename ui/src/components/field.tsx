import type { InputHTMLAttributes, JSX, LooseInputHTMLAttributes, TextareaHTMLAttributes } from "preact";
import { useEffect, useId, useRef } from "preact/hooks";
import { hasVerbatim } from "../translation";

export interface FieldProps extends Omit<LooseInputHTMLAttributes, "label"> {
  label: string;
  hint?: string;
  multiline?: boolean;
  /** The ID of a datalist, instead of `suggestions`. */
  list?: string;
  /** Values that the browser offers in a list. Other values are accepted too. */
  suggestions?: string[] | undefined;
  /** The range of text to select and scroll to on mount. */
  initialSelection?: [number, number] | null;
  /** Omit it to read the field by `name` on submit, which also works when autofill fires no input event. */
  onValueChange?: (text: string) => void;
}

/** Select a range in a textarea and scroll it into view, which browsers do not do automatically. */
function selectAndScroll(field: HTMLTextAreaElement, [start, end]: [number, number]): void {
  field.setSelectionRange(start, end);
  const countLines = (text: string): number => text.split("\n").length;
  const fraction = countLines(field.value.slice(0, start)) / countLines(field.value);
  field.scrollTop = fraction * field.scrollHeight - field.clientHeight / 2;
}

/** Renders a labelled text input, or a textarea if `multiline`, with an optional hint. */
export function Field({
  label,
  hint,
  multiline,
  suggestions,
  onValueChange,
  autofocus,
  size,
  initialSelection,
  ...rest
}: FieldProps): JSX.Element {
  const id = useId();
  const elementRef = useRef<HTMLInputElement & HTMLTextAreaElement>(null);
  useEffect(() => {
    if (autofocus || initialSelection) elementRef.current?.focus();
    if (initialSelection && elementRef.current) selectAndScroll(elementRef.current, initialSelection);
    // eslint-disable-next-line react-hooks/exhaustive-deps -- Later renders must not take the focus.
  }, []);
  const inputProps = {
    autocomplete: "off",
    autocapitalize: "off", // phones would alter passwords and names
    autocorrect: "off",
    spellcheck: false,
    list: suggestions && `${id}-suggestions`,
    ...rest,
    id,
    ref: elementRef,
    "data-label": hasVerbatim(label) ? undefined : label, // the text of the <label> may have been translated
    "aria-describedby": hint ? `${id}-hint` : undefined,
    onInput: (event: Event) => onValueChange?.((event.target as HTMLInputElement).value),
  };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {multiline ? (
        <textarea {...(inputProps as TextareaHTMLAttributes)} rows={Number(size ?? 3)} />
      ) : (
        <input {...(inputProps as InputHTMLAttributes)} />
      )}
      {suggestions ? (
        <datalist id={`${id}-suggestions`}>
          {suggestions.map((value) => (
            <option key={value} value={value} />
          ))}
        </datalist>
      ) : null}
      {hint ? (
        <small id={`${id}-hint`} class="quiet">
          {hint}
        </small>
      ) : null}
    </div>
  );
}
