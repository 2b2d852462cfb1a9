import type { JSX } from "preact";
import { useId } from "preact/hooks";

interface Props {
  label: string;
  hint?: string;
  value: string;
  /** Shown while `value` is empty. The user must then choose an option. */
  placeholder?: string;
  /** Pairs of value and label. */
  options: readonly (readonly [string, string])[];
  onValueChange: (text: string) => void;
}

export function Select({ label, hint, value, placeholder, options, onValueChange }: Props): JSX.Element {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select
        id={id}
        aria-describedby={hint ? `${id}-hint` : undefined}
        value={value}
        required={Boolean(placeholder)}
        onChange={(event) => onValueChange(event.currentTarget.value)}
      >
        {placeholder ? <option value="">{placeholder}</option> : null}
        {options.map(([optionValue, optionLabel]) => (
          <option key={optionValue} value={optionValue}>
            {optionLabel}
          </option>
        ))}
      </select>
      {hint ? (
        <small id={`${id}-hint`} class="quiet">
          {hint}
        </small>
      ) : null}
    </div>
  );
}
