import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { listed, orNothing } from "../api";
import { Button } from "../parts/button";
import { Check } from "../parts/check";
import { Dialog } from "../parts/dialog";
import { Field } from "../parts/field";
import { Form } from "../parts/form";
import { Loaded, useLoaded } from "../parts/loaded";
import { kvMounts, toKv } from "../secrets/kv";
import type { Levels } from "./access";
import { GrantFields, NOTHING, toGrant, type Wished } from "./grant-fields";
import { Handed, type Handover } from "./handed";
import { addPerson } from "./login";
import { PasswordField } from "./new-password";
import type { Group } from "./records";

const ANOTHER: Wished = { ...NOTHING, level: "reader" };

/** Adds a person with a login, and with what they may see. */
export function NewPerson({ close, added }: { close: () => void; added: () => void }): JSX.Element {
  const [name, setName] = useState("");
  const [secret, setSecret] = useState("");
  const [wished, setWished] = useState<Wished[]>([NOTHING]);
  const [groups, setGroups] = useState<string[]>([]);
  const [handed, setHanded] = useState<Handover | null>(null);
  const known = useLoaded(async () => {
    const found = await orNothing(listed<Group>("identity/group/id"));
    const all = (found?.keys ?? []).map((id) => ({ id, ...found?.key_info?.[id] }));
    return { kvs: (await kvMounts()).map(toKv), groups: all.filter(({ type }) => type !== "external") };
  }, []);
  const add = async (): Promise<void> => {
    const grants: Levels = {};
    for (const each of wished) {
      const grant = await toGrant(each, known.value?.kvs ?? []);
      if (grant) grants[grant.path] = grant.level;
    }
    const user = await addPerson({ name: name.trim(), password: secret, grants, groups });
    setHanded({ user, password: secret });
    added();
  };
  if (handed) {
    return (
      <Dialog title={`${name} can log in now`} close={close}>
        <Handed {...handed} close={close} />
      </Dialog>
    );
  }
  return (
    <Dialog title="Add a person" close={close}>
      <Loaded of={known}>
        {({ kvs, groups: all }) => (
          <Form action={add} submit="Add" cancel={close}>
            <Field
              label="User name"
              required
              autofocus
              pattern="[\w.@\-]+"
              value={name}
              onText={setName}
              hint="Letters, digits, dots and hyphens."
            />
            <PasswordField value={secret} onText={setSecret} />
            {kvs.length ? (
              <fieldset>
                <legend>What they may see</legend>
                {wished.map((each, place) => (
                  <GrantFields
                    key={place}
                    kvs={kvs}
                    value={each}
                    change={(to) => setWished(wished.map((before, at) => (at === place ? to : before)))}
                    optional
                  />
                ))}
                {wished.at(-1)?.level ? (
                  <Button label="One more place" icon={Plus} onClick={() => setWished([...wished, ANOTHER])} />
                ) : null}
              </fieldset>
            ) : null}
            {all.length ? (
              <fieldset>
                <legend>Groups</legend>
                {all.map(({ id, name }) => (
                  <Check
                    key={id}
                    label={name ?? id}
                    checked={groups.includes(id)}
                    onChange={(inside) => setGroups(inside ? [...groups, id] : groups.filter((each) => each !== id))}
                  />
                ))}
              </fieldset>
            ) : null}
          </Form>
        )}
      </Loaded>
    </Dialog>
  );
}
