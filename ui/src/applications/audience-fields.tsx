import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api";
import { Button } from "../components/button";
import { Dialog } from "../components/dialog";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { Select } from "../components/select";
import { useQuery } from "../components/use-query";
import { requireAbsent } from "../guides/changes";
import { HolderChecklist, listHolders } from "../identity/holder-checklist";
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

/** Lets the user choose who may log in to an application, and create a group for that without leaving the page. */
export function AudienceFields({ value, onChange, children }: Props): JSX.Element {
  const query = useQuery(() => listHolders("group"), []);
  const [isAddingGroup, setIsAddingGroup] = useState(false);
  const selectNewGroup = (id: string): void => {
    onChange([...(value ?? []), id]);
    setIsAddingGroup(false);
    query.reload();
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
              <HolderChecklist legend="Groups" holders={groups} value={value} onChange={onChange} />
              {groups.length ? null : <p class="quiet">There are no groups yet.</p>}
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
  const create = async (): Promise<void> => {
    const name = input.trim();
    if (!name) throw new Error("Enter a name.");
    // The same request would replace the members of an existing group.
    await requireAbsent(`identity/group/name/${encodeURIComponent(name)}`, `The group ${name}`);
    onCreated((await post<{ id: string }>("identity/group", { name, member_entity_ids: members })).id);
  };
  return (
    <Dialog title="New group" onClose={onClose}>
      <Form action={create} submitLabel="Create group" onCancel={onClose}>
        <Field label="Name" required autofocus placeholder="family" value={input} onValueChange={setInput} />
        <QueryResult query={query}>
          {(entities) => <HolderChecklist legend="Members" holders={entities} value={members} onChange={setMembers} />}
        </QueryResult>
      </Form>
    </Dialog>
  );
}
