import { Plus, Server, UserPlus, Users } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { listMfaStatuses } from "../account/mfa-api";
import { listWithInfo, nullIfDenied } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { EmptyState } from "../components/empty-state";
import { ListItem } from "../components/list-item";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { pluralize } from "../format";
import { machinesOf } from "../machines/machines-api";
import { PasskeySettingsCard } from "../passkeys/settings";
import { routeHref } from "../router";
import { verbatim } from "../translation";
import { AdministratorBadge, useAdministratorCheck } from "./administrators";
import { MfaBadge, RequireMfaCard } from "./mfa";
import { describeLogin, type Entity, entityDisplayName, type Group, isMachine } from "./model";
import { NewIdentityDialog } from "./new-identity";
import { NewUserDialog } from "./new-user";
import { CREATE_USER_PATH } from "./users-api";

const CREATE_USER_REQUIRED_PATHS = [
  CREATE_USER_PATH,
  "identity/entity",
  "identity/group",
  "identity/entity-alias",
  "sys/policies/acl/new",
];

function describeLogins(entity: Entity): string {
  if (!entity.aliases?.length) return "No linked login"; // The account of a removed alias may still work.
  // The name of a machine's alias is usually a random ID.
  return isMachine(entity)
    ? `Logs in at ${entity.aliases.map((alias) => alias.mount_path).join(", ")}`
    : `Logs in as ${verbatim(entity.aliases.map(describeLogin).join(", "))}`;
}

/** Lists the users, groups and CI jobs, and the settings for passkeys and MFA. */
export function PeoplePage(): JSX.Element {
  const [adding, setAdding] = useState<"" | "person" | "entity" | "group">("");
  const query = useQuery(async () => {
    const [entities, groups, may] = await Promise.all([
      listWithInfo<Entity>("identity/entity/id"),
      nullIfDenied(listWithInfo<Group>("identity/group/id")),
      fetchCapabilities(...CREATE_USER_REQUIRED_PATHS),
    ]);
    const sorted = Object.entries(entities.key_info ?? {})
      .map(([id, entity]) => ({ ...entity, id }))
      .sort((a, b) => entityDisplayName(a).localeCompare(entityDisplayName(b)));
    const onMachinesPage = await machinesOf(sorted);
    return {
      users: sorted.filter((entity) => !isMachine(entity)),
      machines: sorted.filter((entity) => isMachine(entity) && !onMachinesPage.has(entity.id)),
      groups:
        groups &&
        Object.entries(groups.key_info ?? {})
          .map(([id, group]) => ({ ...group, id }))
          .sort((a, b) => a.name.localeCompare(b.name)),
      may,
    };
  }, []);
  const twoFactor = useQuery(listMfaStatuses, []);
  const isAdministrator = useAdministratorCheck();
  const close = (): void => setAdding("");
  const may = query.value?.may;
  const addButton = may && CREATE_USER_REQUIRED_PATHS.every((path) => may(path, "update")) && (
    <Button label="Add user" icon={UserPlus} kind="main" onClick={() => setAdding("person")} />
  );
  const renderEntity = (entity: Entity): JSX.Element => (
    <ListItem
      key={entity.id}
      icon={isMachine(entity) ? Server : undefined}
      name={entityDisplayName(entity)}
      subtitle={[verbatim(entity.full_name ?? ""), describeLogins(entity)].filter(Boolean).join(". ")}
      href={routeHref("entity", entity.id)}
    >
      {isAdministrator(entity) ? <AdministratorBadge /> : null}
      {entity.aliases?.length && !isMachine(entity) ? <MfaBadge status={twoFactor.value?.[entity.id]} /> : null}
      {entity.disabled ? <Badge kind="bad">disabled</Badge> : null}
    </ListItem>
  );
  const renderEntities = (entities: Entity[], label: string, searchLabel: string): JSX.Element => (
    <SearchableList
      items={entities}
      label={searchLabel}
      textOf={(entity) => `${entity.name} ${entity.full_name ?? ""} ${describeLogins(entity)}`}
    >
      {(matches) => (
        <ul class="list wrapped" aria-label={label}>
          {matches.map(renderEntity)}
        </ul>
      )}
    </SearchableList>
  );
  return (
    <>
      <PageTitle text="Users" description="Manage the users who can log in, and what they can access.">
        {may?.("identity/entity", "update") ? (
          <Button label="New entity" icon={Plus} onClick={() => setAdding("entity")} />
        ) : null}
        {query.value?.users.length ? addButton : null}
      </PageTitle>
      <QueryResult query={query}>
        {({ users, machines, groups, may }) => (
          <>
            {users.length ? (
              renderEntities(users, "Users", "Search users")
            ) : (
              <EmptyState icon={Users} title="No users yet" text="Users appear here after their first login.">
                {addButton}
              </EmptyState>
            )}
            <section>
              <div class="page-head">
                <h2>Groups</h2>
                {may("identity/group", "update") ? (
                  <Button label="New group" icon={Plus} onClick={() => setAdding("group")} />
                ) : null}
              </div>
              {!groups ? (
                <p class="quiet">You do not have permission to list the groups.</p>
              ) : groups.length ? (
                <SearchableList items={groups} label="Search groups" textOf={({ name }) => name}>
                  {(matches) => (
                    <ul class="list">
                      {matches.map(({ id, name, num_member_entities: memberCount = 0 }) => (
                        <ListItem
                          key={id}
                          icon={Users}
                          name={name}
                          subtitle={pluralize(memberCount, "member")}
                          href={routeHref("group", id)}
                        />
                      ))}
                    </ul>
                  )}
                </SearchableList>
              ) : (
                <p class="quiet">No groups yet. Use a group to give several users the same permissions.</p>
              )}
            </section>
            {machines.length ? (
              <section>
                <div class="page-head">
                  <h2>CI jobs and other clients</h2>
                </div>
                {renderEntities(machines, "CI jobs and other clients", "Search clients")}
              </section>
            ) : null}
            <PasskeySettingsCard />
            <RequireMfaCard />
          </>
        )}
      </QueryResult>
      {adding === "person" ? <NewUserDialog onClose={close} /> : null}
      {adding === "entity" ? <NewIdentityDialog kind="entity" title="New entity" onClose={close} /> : null}
      {adding === "group" ? <NewIdentityDialog kind="group" title="New group" onClose={close} /> : null}
    </>
  );
}
