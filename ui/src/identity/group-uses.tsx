import type { JSX } from "preact";
import { get, listKeys, listWithInfo, nullIfDenied } from "../api";
import { type Client, CLIENTS_PATH } from "../applications/clients-api";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";
import type { Group } from "./model";

/** Return the names of the objects in `folder` whose list `field` contains the group. */
async function findReferences(folder: string, field: string, groupId: string): Promise<string[]> {
  const names = await listKeys(folder);
  const objects = await Promise.all(
    names.map((name) => get<Record<string, string[] | null>>(`${folder}/${encodeURIComponent(name)}`)),
  );
  return names.filter((_, index) => objects[index]?.[field]?.includes(groupId));
}

async function findApplications(groupId: string): Promise<string[]> {
  const [assignments, { key_info: clients = {} }] = await Promise.all([
    findReferences("identity/oidc/assignment", "group_ids", groupId),
    listWithInfo<Client>(CLIENTS_PATH),
  ]);
  return Object.entries(clients)
    .filter(([, client]) => client.assignments.some((assignment) => assignments.includes(assignment)))
    .map(([name, client]) => client.display_name ?? name);
}

/** Return sentences about what refers to a group, and about what the user may not check. */
async function describeUses(groupId: string): Promise<string[]> {
  const [applications, enforcements, { parent_group_ids: parentIds }] = await Promise.all([
    nullIfDenied(findApplications(groupId)),
    nullIfDenied(findReferences("identity/mfa/login-enforcement", "identity_group_ids", groupId)),
    get<Group>(`identity/group/id/${groupId}`),
  ]);
  const groups = parentIds?.length ? await nullIfDenied(listWithInfo<Group>("identity/group/id")) : null;
  const parents = (parentIds ?? []).map((id) => groups?.key_info?.[id]?.name ?? id);
  const uses = [
    [applications, "applications", "It lets them log in to these applications"],
    [enforcements, "MFA enforcements", "These MFA enforcements apply to them through it"],
    [parents, "groups", "It makes them members of these groups"],
  ] as const;
  return uses.flatMap(([names, kind, effect]) => {
    if (!names) return [`You do not have permission to see which ${kind} use this group.`];
    return names.length ? [`${effect}: ${verbatim(names.join(", "))}.`] : [];
  });
}

/** Says what a group's members lose if it is deleted. */
export function GroupUses({ groupId }: { groupId: string }): JSX.Element {
  const query = useQuery(() => describeUses(groupId), [groupId]);
  return <QueryResult query={query}>{(uses) => uses.map((use) => <p key={use}>{use}</p>)}</QueryResult>;
}
