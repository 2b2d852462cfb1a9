import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Card } from "../components/card";
import { Collapsible } from "../components/collapsible";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { HolderChecklist, listHolders } from "../identity/holder-checklist";
import { verbatim } from "../translation";
import { NAME_FIELD, useChanges } from "./changes";
import { AgentFiles } from "./machine/agent-files";
import { type AppRoleCredentials, createAppRole } from "./machine/machine-api";
import { attachPolicy, ensureRolePolicy, type RoleRule } from "./role-access-api";
import { useServerAccess } from "./server-access";

interface Props {
  mount: string;
  role: string;
  rule: RoleRule;
}

interface Access {
  policy: string;
  /** The names of those who have received the policy. */
  names: string[];
  machine: AppRoleCredentials | undefined;
}

/** Lets the user choose the groups, users and machines that may use a role of a secrets engine. */
export function RoleAccessCard(props: Props): JSX.Element {
  const [access, setAccess] = useState<Access | null>(null);
  return (
    <Card title="Choose who may use the role">
      {access ? <Outcome access={access} rule={props.rule} /> : <AccessForm {...props} onDone={setAccess} />}
    </Card>
  );
}

function AccessForm({ mount, role, rule, onDone }: Props & { onDone: (access: Access) => void }): JSX.Element {
  const changes = useChanges();
  const query = useQuery(() => Promise.all([listHolders("group"), listHolders("entity")]), []);
  const [groups = [], entities = []] = query.value ?? [];
  const [selected, setSelected] = useState<string[]>([]);
  const [machineName, setMachineName] = useState("");
  const [policy, setPolicy] = useState(`${mount}-${role}`.toLowerCase().replace(/[^\w-]+/g, "-"));
  const save = async (): Promise<void> => {
    const holders = [
      ...groups.map((group) => ({ ...group, path: `identity/group/id/${group.id}` })),
      ...entities.map((entity) => ({ ...entity, path: `identity/entity/id/${entity.id}` })),
    ].filter(({ id }) => selected.includes(id));
    if (!holders.length && !machineName) throw new Error("Select a group, a user or a machine, or name a new machine.");
    // The browser cannot report an invalid field in a collapsed section.
    if (!/^[a-z0-9_-]+$/.test(policy)) throw new Error("Use lowercase letters, digits, - and _ in the policy's name.");
    const machine = await changes.apply(async () => {
      await ensureRolePolicy(changes, policy, rule);
      const credentials = machineName ? await createAppRole(changes, machineName, policy) : undefined;
      for (const { path } of holders) await attachPolicy(changes, path, policy);
      return credentials;
    });
    onDone({ policy, names: [...holders.map(({ name }) => name), machineName].filter(Boolean), machine });
  };
  return (
    <QueryResult query={query}>
      {() => (
        <Form action={save} submitLabel="Give access">
          <p>Administrators can already use the role.</p>
          <HolderChecklist legend="Groups" holders={groups} value={selected} onChange={setSelected} />
          <HolderChecklist legend="Users and machines" holders={entities} value={selected} onChange={setSelected} />
          <Field
            label="New machine"
            {...NAME_FIELD}
            required={false}
            value={machineName}
            onValueChange={setMachineName}
            hint="Optional. The name of a machine or container that cannot log in to Caveau yet, such as nas."
          />
          <Collapsible label="More settings">
            <Field label="Policy name" value={policy} onValueChange={setPolicy} />
          </Collapsible>
        </Form>
      )}
    </QueryResult>
  );
}

function Outcome({ access: { policy, names, machine }, rule }: { access: Access; rule: RoleRule }): JSX.Element {
  const [server, serverOptions] = useServerAccess();
  // In an agent's template, a question mark starts the query string and cannot be escaped.
  const isReadable = rule.capability === "read" && !rule.path.includes("?");
  return (
    <>
      <p role="status">
        Access given to {verbatim(names.join(", "))}. To change this later, add or remove the policy{" "}
        <code>{policy}</code> on the page of a user or group.
      </p>
      {machine ? (
        <>
          {serverOptions}
          <AgentFiles
            server={server}
            credentials={machine}
            secret={isReadable ? { apiPath: rule.path, versioned: false } : undefined}
          />
        </>
      ) : null}
    </>
  );
}
