import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Checkbox } from "../components/checkbox";
import { Collapsible } from "../components/collapsible";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { PATH_NAME_FIELD } from "../components/name-field";
import { Select } from "../components/select";
import { useDraft } from "../components/use-draft";
import {
  createRole,
  DEVICE_ROLE,
  isIpAddress,
  parseDomains,
  type PkiRole,
  readRole,
  type RoleSettings,
  toRoleSettings,
  updateRole,
} from "./ca-api";
import { ForbiddenDomainNotice } from "./forbidden-domain";
import { fetchPermittedDomains, isPermitted } from "./name-constraints";

const KEY_TYPES = [
  ["ec", "EC (all current devices)"],
  ["rsa", "RSA (older devices)"],
] as const;

interface Props {
  mount: string;
  /** The role to edit. Omit it to create one. */
  role?: PkiRole;
  domain?: string;
  /** Create a role that issues only client certificates. */
  isForDevices?: boolean;
  onSaved?: () => void;
}

/** Renders the form that creates or edits a PKI role. */
export function RoleForm({ mount, role, domain = "", isForDevices, onSaved }: Props): JSX.Element {
  const [name, setName] = useState(isForDevices ? DEVICE_ROLE : "servers");
  const [forbidden, setForbidden] = useState<{ domain: string; permitted: string[] } | null>(null);
  const newSettings = { domains: domain, ttl: "365d", allowIpSans: false, keyType: "ec" };
  const draft = useDraft<RoleSettings & { stored?: PkiRole }>(role ? toRoleSettings(role) : newSettings, {
    read: async () => {
      const stored = await readRole(mount, role?.name ?? "");
      return { ...toRoleSettings(stored), stored };
    },
    write: (changes, { stored }) => updateRole(mount, stored as PkiRole, changes),
  });
  const { domains, allowIpSans, keyType } = draft.values;
  // Only a new role is checked, because an existing one may use another issuer.
  const create = async (): Promise<void> => {
    const names = parseDomains(domains).filter((each) => !isIpAddress(each));
    const permitted = await fetchPermittedDomains(mount);
    const outside = names.find((each) => !isPermitted(each, permitted) && !isPermitted(`host.${each}`, permitted));
    setForbidden(outside ? { domain: outside, permitted } : null);
    if (outside) return;
    await createRole(mount, name.trim(), draft.values, isForDevices);
    onSaved?.();
  };
  const save = role ? () => draft.save().then(onSaved) : create;
  const keyOptions = KEY_TYPES.some(([type]) => type === keyType)
    ? KEY_TYPES
    : [...KEY_TYPES, [keyType, keyType] as const];
  return (
    <Form action={save} submitLabel={role ? "Save" : "Create role"}>
      {role ? null : <Field label="Name" {...PATH_NAME_FIELD} value={name} onValueChange={setName} />}
      <Field
        label="Domains"
        required={!role}
        {...draft.bind("domains")}
        hint="The role can issue certificates for these domains and their subdomains, such as home.lan for nas.home.lan."
      />
      {forbidden ? <ForbiddenDomainNotice {...forbidden} /> : null}
      <Field
        label="Lifetime"
        {...draft.bind("ttl")}
        hint="The maximum validity of the role's certificates, such as 90d."
      />
      <Collapsible label="More settings">
        <Checkbox
          label="Allow IP addresses"
          checked={allowIpSans}
          onChange={(allowed) => draft.set("allowIpSans", allowed)}
        />
        <Select label="Key type" options={keyOptions} {...draft.bind("keyType")} />
      </Collapsible>
    </Form>
  );
}
