import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { create, encodePath, get, nullOnStatus } from "../api";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import { Select } from "../components/select";
import { OIDC_METHOD_TYPES, PASSWORD_METHOD_TYPES } from "../login/methods";
import { navigate } from "../router";
import { engineLabel } from "./engine-types";
import { type MountKind, sysMountPath, trimMountPath } from "./mounts";

const DEFAULT_TYPES = { secret: "kv", auth: "userpass" };

export function EnableMountForm({ kind, onClose }: { kind: MountKind; onClose: () => void }): JSX.Element {
  const [type, setType] = useState(DEFAULT_TYPES[kind]);
  const [path, setPath] = useState("");
  const [description, setDescription] = useState("");
  const [versioned, setVersioned] = useState(true);
  const [listed, setListed] = useState(true);
  const types = useQuery(
    async () => (await nullOnStatus(get<Record<MountKind, string[]>>("sys/plugins/catalog"), 403, 404))?.[kind] ?? [],
    [kind],
  );
  const mayBeListed = kind === "auth" && [...PASSWORD_METHOD_TYPES, ...OIDC_METHOD_TYPES].includes(type);
  const enable = async (): Promise<void> => {
    const mountPath = trimMountPath(path) || type;
    await create(encodePath(sysMountPath(kind, mountPath)), {
      type,
      description,
      options: type === "kv" ? { version: versioned ? "2" : "1" } : {},
      config: mayBeListed && listed ? { listing_visibility: "unauth" } : {},
    });
    navigate("engines", kind, `${mountPath}/`);
  };
  return (
    <Form action={enable} submitLabel="Enable" onCancel={onClose}>
      <Select
        label="Type"
        value={type}
        onValueChange={setType}
        options={(types.value?.length ? types.value : [type]).map((typeName) => [
          typeName,
          kind === "auth" ? typeName : engineLabel(typeName),
        ])}
      />
      <Field label="Path" placeholder={type} value={path} onValueChange={setPath} />
      <Field label="Description" value={description} onValueChange={setDescription} />
      {type === "kv" ? (
        <Checkbox
          label="Keep previous versions of secrets (KV version 2)"
          checked={versioned}
          onChange={setVersioned}
        />
      ) : null}
      {mayBeListed ? (
        <Checkbox label="Show this method on the login page" checked={listed} onChange={setListed} />
      ) : null}
    </Form>
  );
}
