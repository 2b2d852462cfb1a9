import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { create } from "../api";
import { Button } from "../components/button";
import { Dialog } from "../components/dialog";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { Select } from "../components/select";
import { useQuery } from "../components/use-query";
import { type Holder, HolderChecklist, listHolders } from "../identity/holder-checklist";
import { IDENTITY_NAME_FIELD } from "../identity/model";
import type { Audience } from "./clients-api";

const OPTIONS = [
  ["groups", "Members of selected groups"],
  ["everyone", "Everyone who can log in to Caveau"],
] as const;

interface Props {
  value: Audience;
  onChange: (audience: Audience) => void;
  /** Renders the form around the fields. The dialog for a new group stays outside it, because forms cannot nest. */
  children: (fields: JSX.Element) => JSX.Element;
}

/** Add the selected groups that no longer exist, so that they can be cleared. */
const withDeleted = (groups: Holder[], selected: string[]): Holder[] => [
  ...groups,
  ...selected
    .filter((id) => !groups.some((group) => group.id === id))
    .map((id) => ({ id, name: `Deleted group ${id.slice(0, 8)}` })),
];

/** Lets the user choose who may log in to an application, and create a group for that without leaving the page. */
export function AudienceFields({ value, onChange, children }: Props): JSX.Element {
  const query = useQuery(() => listHolders("group"), []);
  const [initial] = useState(value);
  const [isAddingGroup, setIsAddingGroup] = useState(false);
  const selectNewGroup = (id: string): void => {
    onChange([...(value ?? []), id]);
    setIsAddingGroup(false);
  };
  const fields = (
    <>
      <Select
        label="Who may log in"
        value={value ? "groups" : "everyone"}
        options={OPTIONS}
        onValueChange={(choice) => onChange(choice === "groups" ? [] : null)}
      />
      {value ? (
        <QueryResult query={query}>
          {(groups) => (
            <>
              <HolderChecklist
                legend="Groups"
                holders={withDeleted(groups, initial ?? [])}
                value={value}
                onChange={onChange}
              />
              {groups.length ? null : <p class="quiet">There are no groups yet.</p>}
              {value.length ? null : <p>No group is selected, so nobody can log in.</p>}
              <Button label="New group" icon={Plus} onClick={() => setIsAddingGroup(true)} />
            </>
          )}
        </QueryResult>
      ) : (
        <p class="quiet">This includes machines and CI jobs that log in to Caveau.</p>
      )}
    </>
  );
  return (
    <>
      {children(fields)}
      {isAddingGroup ? <NewGroupDialog onCreated={selectNewGroup} onClose={() => setIsAddingGroup(false)} /> : null}
    </>
  );
}

function NewGroupDialog({ onCreated, onClose }: { onCreated: (id: string) => void; onClose: () => void }): JSX.Element {
  const query = useQuery(() => listHolders("entity"), []);
  const [input, setInput] = useState("");
  const [members, setMembers] = useState<string[]>([]);
  const add = async (): Promise<void> =>
    onCreated((await create<{ id: string }>("identity/group", { name: input.trim(), member_entity_ids: members })).id);
  return (
    <Dialog title="New group" onClose={onClose}>
      <Form action={add} submitLabel="Create group" onCancel={onClose}>
        <Field
          label="Name"
          {...IDENTITY_NAME_FIELD}
          autofocus
          placeholder="family"
          value={input}
          onValueChange={setInput}
        />
        <QueryResult query={query}>
          {(entities) => <HolderChecklist legend="Members" holders={entities} value={members} onChange={setMembers} />}
        </QueryResult>
      </Form>
    </Dialog>
  );
}
