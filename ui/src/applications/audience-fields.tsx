import type { JSX } from "preact";
import { listWithInfo } from "../api";
import { Checkbox } from "../components/checkbox";
import { QueryResult } from "../components/query-result";
import { Select } from "../components/select";
import { useQuery } from "../components/use-query";
import type { Group } from "../identity/model";
import type { Audience } from "./clients-api";

const OPTIONS = [
  ["groups", "Members of selected groups"],
  ["everyone", "Everyone who can log in to Caveau"],
] as const;

interface Props {
  value: Audience;
  onChange: (audience: Audience) => void;
}

/** Lets the user choose who may log in to an application. */
export function AudienceFields({ value, onChange }: Props): JSX.Element {
  const query = useQuery(() => listWithInfo<Group>("identity/group/id"), []);
  return (
    <>
      <Select
        label="Who may log in"
        value={value ? "groups" : "everyone"}
        options={OPTIONS}
        onValueChange={(choice) => onChange(choice === "groups" ? [] : null)}
      />
      {value ? (
        <QueryResult query={query}>
          {({ keys, key_info: groups }) =>
            keys.length ? (
              <div role="group" aria-label="Groups">
                {keys.map((id) => (
                  <Checkbox
                    key={id}
                    label={groups?.[id]?.name ?? id}
                    checked={value.includes(id)}
                    onChange={(checked) => onChange(checked ? [...value, id] : value.filter((other) => other !== id))}
                  />
                ))}
              </div>
            ) : (
              <p class="quiet">
                There are no groups yet. Create one under <a href="#/people">Users</a>.
              </p>
            )
          }
        </QueryResult>
      ) : (
        <p class="quiet">This includes machines and CI jobs that log in to Caveau.</p>
      )}
    </>
  );
}
