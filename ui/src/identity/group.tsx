import type { JSX } from "preact";
import { encodePath, get, nullIfDenied, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Breadcrumbs } from "../components/breadcrumbs";
import { ConfirmButton } from "../components/confirm-button";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { leaveDeletedObject } from "../router";
import { verbatim } from "../translation";
import { GrantsCard } from "./grants";
import { GroupMembersCard } from "./group-members";
import { GroupUses } from "./group-uses";
import { listHolders } from "./holder-checklist";
import type { Group } from "./model";

/** Shows a group's grants, policies and members. `path` is the group ID. */
export function GroupPage({ path: id }: { path: string }): JSX.Element {
  const path = `identity/group/id/${id}`;
  const query = useQuery(async () => {
    const [group, entities, may] = await Promise.all([
      get<Group>(encodePath(path)),
      nullIfDenied(listHolders("entity")),
      fetchCapabilities(path),
    ]);
    return { group, may, entities: entities ?? [] };
  }, [path]);
  const handleDelete = async (): Promise<void> => {
    await remove(encodePath(path));
    leaveDeletedObject("people");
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
            {may(path, "update") ? <GrantsCard path={encodePath(path)} /> : null}
            <GroupMembersCard
              path={encodePath(path)}
              group={group}
              entities={entities}
              mayChange={may(path, "update")}
            />
            {may(path, "delete") ? (
              <ConfirmButton
                label="Delete"
                question={`Delete the group ${verbatim(group.name)}? Its members lose the access that it gives them.`}
                details={<GroupUses groupId={group.id} />}
                action={handleDelete}
              />
            ) : null}
          </>
        )}
      </QueryResult>
    </>
  );
}
