import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encoded, get, listed } from "../api";
import { permissions } from "../may";
import { Badge } from "../parts/badge";
import { Crumbs } from "../parts/crumbs";
import { Loaded, useLoaded } from "../parts/loaded";
import { Title } from "../parts/title";
import { link } from "../place";
import { Aliases } from "./aliases";
import { Devices } from "./devices";
import { Grants } from "./grants";
import { operationPath } from "./login";
import { Offboard } from "./offboard";
import { called, type Entity, type Group } from "./records";
import { Rights } from "./rights";
import { EntityTwoFactor } from "./two-factor";

/** ``path``: the id of the entity. */
export function EntityPage({ path: id }: { path: string }): JSX.Element {
  const path = `identity/entity/id/${id}`;
  const [round, setRound] = useState(0);
  const found = useLoaded(async () => {
    const entity = await get<Entity>(encoded(path));
    const groups = entity.group_ids?.length
      ? (await listed<Group>("identity/group/id").catch(() => null))?.key_info
      : {};
    return {
      entity,
      groups: (entity.group_ids ?? []).map((each) => [each, groups?.[each]?.name ?? each] as const),
      may: await permissions(path),
    };
  }, []);
  return (
    <>
      <Crumbs to={[["#/people", "People and programs"]]} />
      <Loaded of={found}>
        {({ entity, groups, may }) => (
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
            <Aliases entity={entity} changed={found.reload} loggedOut={() => setRound(round + 1)} />
            <Devices path={operationPath(entity.id, "sessions")} round={round} />
            {may(path, "update") ? (
              <Grants path={encoded(path)} policies={entity.policies ?? []} changed={found.reload} />
            ) : null}
            <Rights
              key={entity.policies?.join()}
              path={encoded(path)}
              entity={entity}
              mayChange={may(path, "update")}
            />
            {may(path, "delete") ? <Offboard entity={entity} /> : null}
          </>
        )}
      </Loaded>
    </>
  );
}
