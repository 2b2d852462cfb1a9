import type { JSX } from "preact";
import { listWithInfo } from "../api";
import { Checkbox } from "../components/checkbox";
import { MAX_ROWS, TruncationNotice } from "../components/truncation-notice";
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
  return (
    <fieldset>
      <legend>{legend}</legend>
      <TruncationNotice total={holders.length} />
      {holders
        .filter(({ id }, index) => index < MAX_ROWS || value.includes(id))
        .map(({ id, name }) => (
          <Checkbox
            key={id}
            label={verbatim(name)}
            checked={value.includes(id)}
            onChange={(checked) => onChange(checked ? [...value, id] : value.filter((other) => other !== id))}
          />
        ))}
    </fieldset>
  );
}
