import { Plus, UserPlus, Users } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { allStatuses } from "../account/two-factor";
import { listed } from "../api";
import { permissions } from "../may";
import { Badge } from "../parts/badge";
import { Button } from "../parts/button";
import { Empty } from "../parts/empty";
import { Item } from "../parts/item";
import { Loaded, useLoaded } from "../parts/loaded";
import { LongList } from "../parts/long-list";
import { Title } from "../parts/title";
import { link } from "../place";
import { ADD_PERSON } from "./login";
import { NewNamed } from "./new-named";
import { NewPerson } from "./new-person";
import { called, type Entity, type Group, login } from "./records";
import { RequireTwoFactor, TwoFactorBadge } from "./two-factor";

const PATHS = [ADD_PERSON, "identity/entity", "identity/group", "identity/entity-alias", "sys/policies/acl/new"];

/** Entities and groups. */
export function People(): JSX.Element {
  const [adding, setAdding] = useState<"" | "person" | "entity" | "group">("");
  const found = useLoaded(async () => {
    const [entities, groups, may, twoFactor] = await Promise.all([
      listed<Entity>("identity/entity/id"),
      listed<Group>("identity/group/id"),
      permissions(...PATHS),
      allStatuses(),
    ]);
    const name = (id: string): string => {
      const each = entities.key_info?.[id];
      return each ? called(each) : id;
    };
    entities.keys.sort((one, other) => name(one).localeCompare(name(other)));
    return { entities, groups, may, twoFactor };
  }, []);
  const close = (): void => setAdding("");
  const may = found.value?.may;
  const add = may && PATHS.every((path) => may(path, "update")) && (
    <Button label="Add a person" icon={UserPlus} kind="main" onClick={() => setAdding("person")} />
  );
  return (
    <>
      <Title text="People and programs" about="Who can log in, and what they may see.">
        {may?.("identity/entity", "update") ? (
          <Button label="New entity" icon={Plus} onClick={() => setAdding("entity")} />
        ) : null}
        {found.value?.entities.keys.length ? add : null}
      </Title>
      <Loaded of={found}>
        {({ entities, groups, may, twoFactor }) => (
          <>
            {entities.keys.length ? (
              <LongList label="People and programs" items={entities.keys}>
                {(id, attributes) => {
                  const each = entities.key_info?.[id];
                  const logins = each?.aliases?.map(login).join(", ");
                  return (
                    <Item
                      {...attributes}
                      name={each ? called(each) : id}
                      facts={logins ? `Logs in as ${logins}` : "Has no login"}
                      to={link("entity", id)}
                    >
                      {logins ? <TwoFactorBadge status={twoFactor[id]} /> : null}
                      {each?.disabled ? <Badge kind="bad">disabled</Badge> : null}
                    </Item>
                  );
                }}
              </LongList>
            ) : (
              <Empty icon={Users} title="Nobody has logged in yet" text="Everybody who logs in appears here.">
                {add}
              </Empty>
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
                    const each = groups.key_info?.[id];
                    const size = each?.num_member_entities ?? 0;
                    return (
                      <Item
                        key={id}
                        icon={Users}
                        name={each?.name ?? id}
                        facts={size === 1 ? "1 member" : `${size} members`}
                        to={link("group", id)}
                      />
                    );
                  })}
                </ul>
              ) : (
                <p class="quiet">There is no group. With one, several people get the same rights.</p>
              )}
            </section>
            <RequireTwoFactor changed={found.reload} />
          </>
        )}
      </Loaded>
      {adding === "person" ? <NewPerson close={close} added={found.reload} /> : null}
      {adding === "entity" ? <NewNamed kind="entity" title="New entity" close={close} /> : null}
      {adding === "group" ? <NewNamed kind="group" title="New group" close={close} /> : null}
    </>
  );
}
