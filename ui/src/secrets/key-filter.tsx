import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Field } from "../components/field";

const MIN_KEYS = 12;

/** Return a search field, if a secret has many keys, and a test for the keys to show. Other keys always pass it. */
export function useKeyFilter(keys: string[]): [JSX.Element | null, (key: string) => boolean] {
  const [text, setText] = useState("");
  const hidden = new Set(keys.filter((key) => !key.toLowerCase().includes(text.trim().toLowerCase())));
  const field = (
    <Field
      label="Filter keys"
      type="search"
      value={text}
      hint={`Showing ${keys.length - hidden.size} of ${keys.length}.`}
      onValueChange={setText}
    />
  );
  return [keys.length < MIN_KEYS ? null : field, (key) => !hidden.has(key)];
}
