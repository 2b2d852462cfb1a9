import type { JSX } from "preact";
import { SearchableList } from "../components/searchable-list";
import { verbatim } from "../translation";
import type { SkippedItem } from "./item";

/** Lists the entries that are not imported, grouped by reason. */
export function SkippedList({ skipped }: { skipped: SkippedItem[] }): JSX.Element {
  const reasons = [...new Set(skipped.map(({ reason }) => reason))];
  return (
    <>
      {reasons.map((reason) => {
        const names = skipped.filter((item) => item.reason === reason).map(({ name }) => name);
        return (
          <section key={reason}>
            <h3>
              {reason}: {names.length}
            </h3>
            <SearchableList items={names} label="Search these entries" textOf={(name) => name}>
              {(shown) => (
                <ul>
                  {shown.map((name, index) => (
                    <li key={index}>{verbatim(name)}</li>
                  ))}
                </ul>
              )}
            </SearchableList>
          </section>
        );
      })}
    </>
  );
}
