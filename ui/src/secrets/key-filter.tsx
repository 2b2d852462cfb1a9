import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { searchForm } from "../format";

const MIN_KEYS = 12;

/** Return a search field, if a secret has many keys, and a test for the keys to show. Other keys always pass it. */
export function useKeyFilter(keys: string[]): [JSX.Element | null, (key: string) => boolean] {
  const [text, setText] = useState("");
  const hidden = new Set(keys.filter((key) => !searchForm(key).includes(searchForm(text.trim()))));
  const field = (
    <div class="key-filter">
      <input
        type="search"
        aria-label="Filter keys"
        placeholder={`Filter ${keys.length} keys`}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        value={text}
        onInput={(event) => setText(event.currentTarget.value)}
      />
      <small class="quiet" role="status">
        {text ? `Showing ${keys.length - hidden.size} of ${keys.length}.` : ""}
      </small>
    </div>
  );
  return [keys.length < MIN_KEYS ? null : field, (key) => !hidden.has(key)];
}
