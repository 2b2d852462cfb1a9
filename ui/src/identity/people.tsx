import { Plus, UserPlus, Users } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { listMfaStatuses } from "../account/mfa-api";
import { listWithInfo } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { EmptyState } from "../components/empty-state";
import { ListItem } from "../components/list-item";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { VirtualList } from "../components/virtual-list";
import { PasskeySettingsCard } from "../passkeys/settings";
import { routeHref } from "../router";
import { AdministratorBadge, useAdministratorCheck } from "./administrators";
import { MfaBadge, RequireMfaCard } from "./mfa";
import { describeLogin, type Entity, entityDisplayName, type Group } from "./model";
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

/** Lists the entities and groups, with buttons to create them and the MFA requirement for each auth method. */
export function PeoplePage(): JSX.Element {
  const [adding, setAdding] = useState<"" | "person" | "entity" | "group">("");
  const query = useQuery(async () => {
    const [entities, groups, may, twoFactor] = await Promise.all([
      listWithInfo<Entity>("identity/entity/id"),
      listWithInfo<Group>("identity/group/id"),
      fetchCapabilities(...CREATE_USER_REQUIRED_PATHS),
      listMfaStatuses(),
    ]);
    const displayName = (id: string): string => {
      const entity = entities.key_info?.[id];
      return entity ? entityDisplayName(entity) : id;
    };
    entities.keys.sort((a, b) => displayName(a).localeCompare(displayName(b)));
    return { entities, groups, may, twoFactor };
  }, []);
  const isAdministrator = useAdministratorCheck();
  const close = (): void => setAdding("");
  const may = query.value?.may;
  const addButton = may && CREATE_USER_REQUIRED_PATHS.every((path) => may(path, "update")) && (
    <Button label="Add user" icon={UserPlus} kind="main" onClick={() => setAdding("person")} />
  );
  return (
    <>
      <PageTitle text="Users" description="Manage the users and machines that can log in, and what they can access.">
        {may?.("identity/entity", "update") ? (
          <Button label="New entity" icon={Plus} onClick={() => setAdding("entity")} />
        ) : null}
        {query.value?.entities.keys.length ? addButton : null}
      </PageTitle>
      <QueryResult query={query}>
        {({ entities, groups, may, twoFactor }) => (
          <>
            {entities.keys.length ? (
              <VirtualList label="Users" items={entities.keys}>
                {(id, attributes) => {
                  const entity = entities.key_info?.[id];
                  const logins = entity?.aliases?.map(describeLogin).join(", ");
                  return (
                    <ListItem
                      {...attributes}
                      name={entity ? entityDisplayName(entity) : id}
                      subtitle={logins ? `Logs in as ${logins}` : "Cannot log in"}
                      href={routeHref("entity", id)}
                    >
                      {entity && isAdministrator(entity) ? <AdministratorBadge /> : null}
                      {logins ? <MfaBadge status={twoFactor[id]} /> : null}
                      {entity?.disabled ? <Badge kind="bad">disabled</Badge> : null}
                    </ListItem>
                  );
                }}
              </VirtualList>
            ) : (
              <EmptyState
                icon={Users}
                title="No users yet"
                text="Users and machines appear here after their first login."
              >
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
              {groups.keys.length ? (
                <ul class="list">
                  {groups.keys.map((id) => {
                    const group = groups.key_info?.[id];
                    const memberCount = group?.num_member_entities ?? 0;
                    return (
                      <ListItem
                        key={id}
                        icon={Users}
                        name={group?.name ?? id}
                        subtitle={memberCount === 1 ? "1 member" : `${memberCount} members`}
                        href={routeHref("group", id)}
                      />
                    );
                  })}
                </ul>
              ) : (
                <p class="quiet">No groups yet. Use a group to give several users the same permissions.</p>
              )}
            </section>
            <PasskeySettingsCard />
            <RequireMfaCard onChanged={query.reload} />
          </>
        )}
      </QueryResult>
      {adding === "person" ? <NewUserDialog onClose={close} onAdded={query.reload} /> : null}
      {adding === "entity" ? <NewIdentityDialog kind="entity" title="New entity" onClose={close} /> : null}
      {adding === "group" ? <NewIdentityDialog kind="group" title="New group" onClose={close} /> : null}
    </>
  );
}
