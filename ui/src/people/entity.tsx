import type { JSX } from "preact";
import { encoded, get, listed } from "../api";
import { permissions } from "../may";
import { Badge } from "../parts/badge";
import { Crumbs } from "../parts/crumbs";
import { Loaded, useLoaded } from "../parts/loaded";
import { Risky } from "../parts/risky";
import { Title } from "../parts/title";
import { say } from "../parts/toast";
import { go, link } from "../place";
import { Aliases } from "./aliases";
import { Devices } from "./devices";
import { Grants } from "./grants";
import { hasPassword, lasting, loginOf, removePerson } from "./login";
import { type Alias, called, type Entity, type Group, login } from "./records";
import { Rights } from "./rights";
import { EntityTwoFactor } from "./two-factor";

/** ``kept``: the logins that stay. */
function whatEnds(entity: Entity, kept: Alias[]): string {
  const name = called(entity);
  if (!kept.length) return `Delete ${name}? Nobody can log in as ${name} any more, and whoever has is logged out.`;
  return (
    `Delete ${name}? All tokens end, but ${kept.map(login).join(" and ")} can still log in, as somebody new. ` +
    "To prevent that, disable this entity instead."
  );
}

/** ``path``: the id of the entity. */
export function EntityPage({ path: id }: { path: string }): JSX.Element {
  const path = `identity/entity/id/${id}`;
  const found = useLoaded(async () => {
    const entity = await get<Entity>(encoded(path));
    const groups = entity.group_ids?.length
      ? (await listed<Group>("identity/group/id").catch(() => null))?.key_info
      : {};
    return {
      entity,
      groups: (entity.group_ids ?? []).map((each) => [each, groups?.[each]?.name ?? each] as const),
      may: await permissions(path),
      kept: await lasting(entity),
    };
  }, []);
  return (
    <>
      <Crumbs to={[["#/people", "People and programs"]]} />
      <Loaded of={found}>
        {({ entity, groups, may, kept }) => (
          <>
            <Title
              text={called(entity)}
              about={
                groups.length ? (
                  <>
                    In {groups.length > 1 ? "the groups" : "the group"}{" "}
                    {groups.map(([each, name], place) => (
                      <span key={each}>
                        {place ? ", " : ""}
                        <a href={link("group", each)}>{name}</a>
                      </span>
                    ))}
                  </>
                ) : (
                  "In no group"
                )
              }
            >
              {entity.aliases?.length ? <EntityTwoFactor entity={entity} /> : null}
              {entity.disabled ? <Badge kind="bad">disabled</Badge> : null}
            </Title>
            <Aliases entity={entity} changed={found.reload} />
            {(entity.aliases ?? []).filter(hasPassword).map((each) => (
              <Devices key={each.id} login={loginOf(each)} />
            ))}
            {may(path, "update") ? (
              <Grants path={encoded(path)} policies={entity.policies ?? []} changed={found.reload} />
            ) : null}
            <Rights
              key={entity.policies?.join()}
              path={encoded(path)}
              entity={entity}
              mayChange={may(path, "update")}
            />
            {may(path, "delete") ? (
              <Risky
                label="Delete"
                question={whatEnds(entity, kept)}
                action={async () => {
                  await removePerson(entity, kept);
                  say(`${called(entity)} is deleted.`);
                  go("people");
                }}
              />
            ) : null}
          </>
        )}
      </Loaded>
    </>
  );
}
