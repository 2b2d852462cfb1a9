import type { JSX } from "preact";
import { encodePath, get, listWithInfo, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Breadcrumbs } from "../components/breadcrumbs";
import { ConfirmButton } from "../components/confirm-button";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { navigate } from "../router";
import { verbatim } from "../translation";
import { GrantsCard } from "./grants";
import { GroupMembersCard } from "./group-members";
import { type Entity, entityChoiceName, type Group } from "./model";

function entityNameById(entities: Record<string, Entity> | undefined, id: string): string {
  const entity = entities?.[id];
  return entity ? entityChoiceName(entity) : id;
}

/** Shows a group's grants, policies and members. `path` is the group ID. */
export function GroupPage({ path: id }: { path: string }): JSX.Element {
  const path = `identity/group/id/${id}`;
  const query = useQuery(async () => {
    const [group, entities, may] = await Promise.all([
      get<Group>(encodePath(path)),
      listWithInfo<Entity>("identity/entity/id"),
      fetchCapabilities(path),
    ]);
    return {
      group,
      may,
      entities: entities.keys.map((entityId) => [entityId, entityNameById(entities.key_info, entityId)] as const),
    };
  }, []);
  const handleDelete = async (): Promise<void> => {
    await remove(encodePath(path));
    navigate("people");
  };
  return (
    <>
      <Breadcrumbs links={[["#/people", "Users"]]} />
      <QueryResult query={query}>
        {({ group, entities, may }) => (
          <>
            <PageTitle
              text={verbatim(group.name)}
              description={
                group.type === "external"
                  ? "The identity provider manages the members of this group."
                  : "All members inherit the group's policies."
              }
            />
            {may(path, "update") ? (
              <GrantsCard path={encodePath(path)} policies={group.policies ?? []} onChanged={query.reload} />
            ) : null}
            <GroupMembersCard
              key={group.policies?.join()}
              path={encodePath(path)}
              group={group}
              entities={entities}
              mayChange={may(path, "update")}
            />
            {may(path, "delete") ? (
              <ConfirmButton
                label="Delete"
                question={`Delete the group ${verbatim(group.name)}?`}
                action={handleDelete}
              />
            ) : null}
          </>
        )}
      </QueryResult>
    </>
  );
}
