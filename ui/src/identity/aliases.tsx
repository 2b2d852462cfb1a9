import { LogIn, Plus, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { create, hasStatus, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { useQuery } from "../components/use-query";
import { Select } from "../components/select";
import { listMounts, type Mount } from "../engines/mounts";
import { verbatim } from "../translation";
import { describeAlias, type Entity, entityDisplayName, IDENTITY_NAME_FIELD } from "./model";
import { RevocationEffects } from "./revocation-effects";

const ALIAS_PATH = "identity/entity-alias";

interface AliasesProps {
  entity: Entity;
}

/** Lists an entity's aliases, with actions to add or remove one. */
export function AliasesCard({ entity }: AliasesProps): JSX.Element {
  const methodsQuery = useQuery(
    async () => (await listMounts("auth")).filter(({ type }) => !type.endsWith("token")),
    [],
  );
  const authMounts = methodsQuery.value ?? [];
  const aliases = entity.aliases ?? [];
  const may = useQuery(() => fetchCapabilities(ALIAS_PATH, `${ALIAS_PATH}/id/new`), []).value;
  return (
    <Card
      title="Aliases"
      actions={
        authMounts.length && may?.(ALIAS_PATH, "update") ? (
          <DialogButton label="Add alias" icon={Plus}>
            {(close) => <NewAliasForm entity={entity} methods={authMounts} onClose={close} />}
          </DialogButton>
        ) : null
      }
    >
      {aliases.length ? (
        <ul class="list wrapped">
          {aliases.map((alias) => (
            <ListItem key={alias.id} icon={LogIn} name={describeAlias(alias)} subtitle={alias.mount_type}>
              {may?.(`${ALIAS_PATH}/id/new`, "delete") ? (
                <ConfirmButton
                  label="Remove"
                  icon={Trash2}
                  question={`Remove the alias ${verbatim(describeAlias(alias))} from ${verbatim(entityDisplayName(entity))}? Its account can still log in, and then gets a new entity without this one's permissions.`}
                  details={<RevocationEffects event="alias_removed" entityId={entity.id} authType={alias.mount_type} />}
                  action={() => remove(`${ALIAS_PATH}/id/${alias.id}`)}
                />
              ) : null}
            </ListItem>
          ))}
        </ul>
      ) : (
        <p class="quiet">This entity has no aliases. An alias links an account in an auth method to the entity.</p>
      )}
    </Card>
  );
}

interface Props {
  entity: Entity;
  methods: Mount[];
  onClose: () => void;
}

function NewAliasForm({ entity, methods, onClose }: Props): JSX.Element {
  const [name, setName] = useState("");
  const [accessor, setAccessor] = useState(methods[0]?.accessor ?? "");
  const add = async (): Promise<void> => {
    await create(ALIAS_PATH, { name: name.trim(), mount_accessor: accessor, canonical_id: entity.id }).catch(
      (error) => {
        if (!hasStatus(error, 412)) throw error;
        throw new Error("This alias already belongs to an entity. To move it, remove it from that entity first.");
      },
    );
    onClose();
  };
  return (
    <Form action={add} submitLabel="Add" onCancel={onClose}>
      <Select
        label="Auth method"
        value={accessor}
        options={methods.map((mount) => [mount.accessor, mount.path])}
        onValueChange={setAccessor}
      />
      <Field label="Name in the auth method" {...IDENTITY_NAME_FIELD} autofocus value={name} onValueChange={setName} />
    </Form>
  );
}
