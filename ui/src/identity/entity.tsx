import type { JSX } from "preact";
import { encodePath, get, listWithInfo, nullIfDenied, post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Breadcrumbs } from "../components/breadcrumbs";
import { Button } from "../components/button";
import { Collapsible } from "../components/collapsible";
import { ConfirmButton } from "../components/confirm-button";
import { DescriptionList } from "../components/description-list";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { showErrorToast } from "../components/toast";
import { useQuery } from "../components/use-query";
import { machineHref, machinesOf } from "../machines/machines-api";
import { RemoveMachineButton } from "../machines/remove-machine";
import { routeHref } from "../router";
import { verbatim } from "../translation";
import { AdministratorBadge, useAdministratorCheck } from "./administrators";
import { AliasesCard } from "./aliases";
import { ApplicationSessionsNotice } from "./application-sessions";
import { EntityPoliciesCard } from "./entity-policies";
import { GrantsCard } from "./grants";
import { LoginsCard } from "./logins";
import { EntityMfaBadge } from "./mfa";
import { type Entity, entityDisplayName, type Group, isAppRoleEntity } from "./model";
import { OffboardButton } from "./offboard";
import { ProfileCard } from "./profile";
import { RevocationEffects } from "./revocation-effects";
import { SessionsCard } from "./sessions";
import { entityOperationPath } from "./users-api";

/** Shows who a user is and what they can do, and then their logins and sessions. `path` is the entity ID. */
export function EntityPage({ path: id }: { path: string }): JSX.Element {
  const path = `identity/entity/id/${id}`;
  const query = useQuery(async () => {
    const [entity, may, token] = await Promise.all([
      get<Entity>(encodePath(path)),
      fetchCapabilities(path),
      nullIfDenied(get<{ entity_id: string }>("auth/token/lookup-self")),
    ]);
    const groups = entity.group_ids?.length
      ? (await nullIfDenied(listWithInfo<Group>("identity/group/id")))?.key_info
      : {};
    return {
      entity,
      machine: (await machinesOf([entity])).get(entity.id),
      groups: (entity.group_ids ?? []).map((groupId) => [groupId, groups?.[groupId]?.name ?? groupId] as const),
      may,
      isSelf: token?.entity_id === entity.id,
    };
  }, [path]);
  const loaded = query.value?.entity;
  const machine = query.value?.machine;
  const hasUserLogin = loaded?.aliases?.length && !isAppRoleEntity(loaded);
  const isAdministrator = useAdministratorCheck();
  return (
    <>
      <Breadcrumbs links={[machine ? [machineHref(machine), verbatim(machine.name)] : ["#/people", "Users"]]} />
      <QueryResult query={query}>
        {({ entity, groups, may, isSelf }) => (
          <>
            <PageTitle
              text={verbatim(machine?.name ?? entityDisplayName(entity))}
              description={verbatim([entity.metadata?.name, entity.metadata?.email].filter(Boolean).join(", "))}
            >
              {isAdministrator(entity) ? <AdministratorBadge /> : null}
              {hasUserLogin ? <EntityMfaBadge entityId={entity.id} /> : null}
              {entity.disabled ? <Badge kind="bad">disabled</Badge> : null}
            </PageTitle>
            <p>
              {isAdministrator(entity) ? "An administrator, who can change what everyone may access. " : null}
              <Memberships groups={groups} />
            </p>
            {may(path, "update") ? (
              <>
                {isAppRoleEntity(entity) ? null : <ProfileCard path={encodePath(path)} entity={entity} />}
                <GrantsCard path={encodePath(path)} />
              </>
            ) : isSelf ? (
              // The default policy has a read-only rule for one's own entity, which has priority over a wildcard.
              <p class="quiet">Your policies do not let you edit your own profile. Ask another administrator.</p>
            ) : null}
            {hasUserLogin ? <LoginsCard entity={entity} isSelf={isSelf} /> : null}
            <SessionsCard path={entityOperationPath(entity.id, "sessions")} />
            <Collapsible label="Advanced" open={!entity.aliases?.length}>
              <DescriptionList
                items={[
                  ["Entity name", verbatim(entity.name)],
                  ["Entity ID", verbatim(entity.id)],
                ]}
              />
              <AliasesCard entity={entity} />
              <EntityPoliciesCard path={encodePath(path)} entity={entity} mayChange={may(path, "update")} />
            </Collapsible>
            {isSelf ? (
              <p class="quiet">This is your own account. Only another administrator can disable or delete it here.</p>
            ) : (
              <div class="buttons">
                {may(path, "update") ? (
                  <DisableButton path={encodePath(path)} entity={entity} machineName={machine?.name} />
                ) : null}
                {!may(path, "delete") ? null : machine ? (
                  <RemoveMachineButton machine={machine} />
                ) : (
                  <OffboardButton entity={entity} />
                )}
              </div>
            )}
          </>
        )}
      </QueryResult>
    </>
  );
}

/** Names a user's groups, given as pairs of ID and name. */
function Memberships({ groups }: { groups: (readonly [string, string])[] }): JSX.Element {
  if (!groups.length) return <>Not a member of any group.</>;
  return (
    <>
      Member of {groups.length > 1 ? "the groups" : "the group"}{" "}
      {groups.map(([groupId, name], index) => (
        <span key={groupId}>
          {index ? ", " : ""}
          <a href={routeHref("group", groupId)}>{verbatim(name)}</a>
        </span>
      ))}
      .
    </>
  );
}

/** Renders a button that disables a user after a confirmation, or enables a disabled one. */
function DisableButton({
  path,
  entity,
  machineName,
}: {
  path: string;
  entity: Entity;
  machineName?: string;
}): JSX.Element {
  const setDisabled = (disabled: boolean): Promise<unknown> => post(path, { disabled });
  const name = verbatim(machineName ?? entityDisplayName(entity));
  return entity.disabled ? (
    <Button label="Enable" onClick={() => void setDisabled(false).catch(showErrorToast)} />
  ) : (
    <ConfirmButton
      label="Disable"
      question={`Disable ${name}? Logins are denied until you select Enable.`}
      details={
        <>
          <RevocationEffects event="disabled" entityId={entity.id} />
          {isAppRoleEntity(entity) ? null : <ApplicationSessionsNotice name={entityDisplayName(entity)} />}
        </>
      }
      action={() => setDisabled(true)}
    />
  );
}
