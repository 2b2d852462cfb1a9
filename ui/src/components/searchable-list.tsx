import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { searchForm, searchWords } from "../format";
import { Field } from "./field";
import { MAX_ROWS, TruncationNotice } from "./truncation-notice";

const MIN_ITEMS_FOR_SEARCH = 10;

interface Props<T> {
  items: T[];
  /** The label of the search field, such as "Search users". */
  label: string;
  /** The text of an item, which must contain every word of the search. */
  textOf: (item: T) => string;
  /** Renders the matching items, of which there are at most MAX_ROWS. */
  children: (items: T[]) => ComponentChildren;
}

/** Renders a list that can be long, with a search that reaches every item. */
export function SearchableList<T>({ items, label, textOf, children }: Props<T>): JSX.Element {
  const [search, setSearch] = useState("");
  const words = searchWords(search);
  const matches = items.filter((item) => words.every((word) => searchForm(textOf(item)).includes(word)));
  return (
    <>
      {search || items.length >= MIN_ITEMS_FOR_SEARCH ? (
        // Inside a form, a search is neither an edit nor a submission.
        <div
          onInput={(event) => event.stopPropagation()}
          onKeyDown={(event) => event.key === "Enter" && event.preventDefault()}
        >
          <Field label={label} type="search" value={search} onValueChange={setSearch} />
        </div>
      ) : null}
      <TruncationNotice total={matches.length} />
      {search && !matches.length ? <p class="quiet">Nothing matches.</p> : children(matches.slice(0, MAX_ROWS))}
    </>
  );
}
