import type { JSX } from "preact";
import { listWithInfo } from "../api";
import { Checkbox } from "../components/checkbox";
import { SearchableList } from "../components/searchable-list";
import { MAX_ROWS } from "../components/truncation-notice";
import { verbatim } from "../translation";
import { type Entity, entityChoiceName } from "./model";

/** An entity or a group. */
export interface Holder {
  id: string;
  name: string;
}

/** List all entities or all groups, sorted by name. */
export async function listHolders(kind: "entity" | "group"): Promise<Holder[]> {
  const { key_info: entries = {} } = await listWithInfo<Entity>(`identity/${kind}/id`);
  return Object.entries(entries)
    .map(([id, entry]) => ({ id, name: entityChoiceName(entry) }))
    .sort((a, b) => a.name.localeCompare(b.name));
}

interface Props {
  legend: string;
  holders: Holder[];
  /** The selected IDs. */
  value: string[];
  onChange: (ids: string[]) => void;
}

/** Lets the user select entities or groups. Renders nothing if there are none. */
export function HolderChecklist({ legend, holders, value, onChange }: Props): JSX.Element | null {
  if (!holders.length) return null;
  // In a list that is cut off, the selected holders come first, so that they are seen without a search.
  const selected = new Set(value);
  const ordered =
    holders.length > MAX_ROWS
      ? [...holders].sort((a, b) => Number(selected.has(b.id)) - Number(selected.has(a.id)))
      : holders;
  return (
    <fieldset>
      <legend>{legend}</legend>
      <SearchableList items={ordered} label={`Search ${legend.toLowerCase()}`} textOf={({ name }) => name}>
        {(matches) =>
          matches.map(({ id, name }) => (
            <Checkbox
              key={id}
              label={verbatim(name)}
              checked={selected.has(id)}
              onChange={(checked) => onChange(checked ? [...value, id] : value.filter((other) => other !== id))}
            />
          ))
        }
      </SearchableList>
    </fieldset>
  );
}
