import { LogIn, Plus, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { post, remove } from "../api";
import { type Mount, mounts } from "../engines/mounts";
import { permissions } from "../may";
import { Card } from "../parts/card";
import { Choice } from "../parts/choice";
import { Field } from "../parts/field";
import { Form } from "../parts/form";
import { Item } from "../parts/item";
import { useLoaded } from "../parts/loaded";
import { Opener } from "../parts/opener";
import { Risky } from "../parts/risky";
import { hasPassword, loginOf } from "./login";
import { LostApp } from "./lost-app";
import { NewPassword } from "./new-password";
import { userPath } from "./own-login";
import { called, type Entity, login } from "./records";

const PATH = "identity/entity-alias";

interface AliasesProps {
  entity: Entity;
  changed: () => void;
  /** Called when the sessions of the entity were revoked. */
  loggedOut: () => void;
}

/** The names with which an entity logs in. */
export function Aliases({ entity, changed, loggedOut }: AliasesProps): JSX.Element {
  const methods = useLoaded(async () => (await mounts("auth")).filter(({ type }) => !type.endsWith("token")), []);
  const known = methods.value ?? [];
  const all = entity.aliases ?? [];
  const users = all.filter(hasPassword).map((each) => userPath(loginOf(each)));
  const may = useLoaded(() => permissions(PATH, `${PATH}/id/new`, ...users), [users.join()]).value;
  return (
    <Card
      title="Logs in as"
      actions={
        <>
          {all.length ? <LostApp entity={entity} loggedOut={loggedOut} /> : null}
          {known.length && may?.(PATH, "update") ? (
            <Opener label="Add a login" icon={Plus}>
              {(close) => <NewAlias entity={entity} methods={known} changed={changed} close={close} />}
            </Opener>
          ) : null}
        </>
      }
    >
      {all.length ? (
        <ul class="list">
          {all.map((each) => (
            <Item key={each.id} icon={LogIn} name={login(each)} facts={each.mount_type}>
              {hasPassword(each) && may?.(userPath(loginOf(each)), "update") ? (
                <NewPassword entity={entity} alias={each} loggedOut={loggedOut} />
              ) : null}
              {may?.(`${PATH}/id/new`, "delete") ? (
                <Risky
                  label="Remove"
                  icon={Trash2}
                  question={`Remove ${login(each)} from ${called(entity)}? Who logs in with it does not have these rights any more.`}
                  action={() => remove(`${PATH}/id/${each.id}`).then(changed)}
                />
              ) : null}
            </Item>
          ))}
        </ul>
      ) : (
        <p class="quiet">No login leads to this entity.</p>
      )}
    </Card>
  );
}

interface Props {
  entity: Entity;
  methods: Mount[];
  changed: () => void;
  close: () => void;
}

function NewAlias({ entity, methods, changed, close }: Props): JSX.Element {
  const [name, setName] = useState("");
  const [accessor, setAccessor] = useState(methods[0]?.accessor ?? "");
  const add = async (): Promise<void> => {
    await post(PATH, { name, mount_accessor: accessor, canonical_id: entity.id });
    close();
    changed();
  };
  return (
    <Form action={add} submit="Add" cancel={close}>
      <Choice
        label="Login method"
        value={accessor}
        options={methods.map((each) => [each.accessor, each.path])}
        onText={setAccessor}
      />
      <Field label="Name there" required autofocus value={name} onText={setName} />
    </Form>
  );
}
