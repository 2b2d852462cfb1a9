import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, get, listWithInfo } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Breadcrumbs } from "../components/breadcrumbs";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { routeHref } from "../router";
import { AliasesCard } from "./aliases";
import { EntityPoliciesCard } from "./entity-policies";
import { GrantsCard } from "./grants";
import { EntityMfaBadge } from "./mfa";
import { type Entity, entityDisplayName, type Group } from "./model";
import { OffboardButton } from "./offboard";
import { ProfileCard } from "./profile";
import { SessionsCard } from "./sessions";
import { entityOperationPath } from "./users-api";

/** Shows an entity's aliases, sessions, grants and policies. `path` is the entity ID. */
export function EntityPage({ path: id }: { path: string }): JSX.Element {
  const path = `identity/entity/id/${id}`;
  const [reloadCount, setReloadCount] = useState(0);
  const query = useQuery(async () => {
    const entity = await get<Entity>(encodePath(path));
    const groups = entity.group_ids?.length
      ? (await listWithInfo<Group>("identity/group/id").catch(() => null))?.key_info
      : {};
    return {
      entity,
      groups: (entity.group_ids ?? []).map((groupId) => [groupId, groups?.[groupId]?.name ?? groupId] as const),
      may: await fetchCapabilities(path),
    };
  }, []);
  return (
    <>
      <Breadcrumbs links={[["#/people", "Users and applications"]]} />
      <QueryResult query={query}>
        {({ entity, groups, may }) => (
          <>
            <PageTitle
              text={entityDisplayName(entity)}
              description={
                groups.length ? (
                  <>
                    Member of {groups.length > 1 ? "the groups" : "the group"}{" "}
                    {groups.map(([groupId, name], index) => (
                      <span key={groupId}>
                        {index ? ", " : ""}
                        <a href={routeHref("group", groupId)}>{name}</a>
                      </span>
                    ))}
                  </>
                ) : (
                  "Not a member of any group"
                )
              }
            >
              {entity.aliases?.length ? <EntityMfaBadge entity={entity} /> : null}
              {entity.disabled ? <Badge kind="bad">disabled</Badge> : null}
            </PageTitle>
            <AliasesCard
              entity={entity}
              onChanged={query.reload}
              onSessionsRevoked={() => setReloadCount(reloadCount + 1)}
            />
            <SessionsCard path={entityOperationPath(entity.id, "sessions")} reloadCount={reloadCount} />
            {may(path, "update") ? (
              <GrantsCard path={encodePath(path)} policies={entity.policies ?? []} onChanged={query.reload} />
            ) : null}
            <EntityPoliciesCard
              key={entity.policies?.join()}
              path={encodePath(path)}
              entity={entity}
              mayChange={may(path, "update")}
            />
            {may(path, "update") ? (
              <ProfileCard path={encodePath(path)} entity={entity} onChanged={query.reload} />
            ) : null}
            {may(path, "delete") ? <OffboardButton entity={entity} /> : null}
          </>
        )}
      </QueryResult>
    </>
  );
}
