import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Checkbox } from "../components/checkbox";
import { Collapsible } from "../components/collapsible";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { DEVICE_ROLE, formatTtl, parseDomains, type PkiRole, writeRole } from "./ca-api";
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
  onSaved: () => void;
}

/** Renders the form that creates or edits a PKI role. */
export function RoleForm({ mount, role, domain = "", isForDevices, onSaved }: Props): JSX.Element {
  const [name, setName] = useState(role?.name ?? (isForDevices ? DEVICE_ROLE : "servers"));
  const [allowedDomains, setAllowedDomains] = useState(role?.allowed_domains.join(", ") ?? domain);
  const [ttl, setTtl] = useState(role ? formatTtl(role.max_ttl) : "365d");
  const [allowIpSans, setAllowIpSans] = useState(role?.allow_ip_sans ?? false);
  const [keyType, setKeyType] = useState(role?.key_type ?? "ec");
  const [forbidden, setForbidden] = useState<{ domain: string; permitted: string[] } | null>(null);
  const save = async (): Promise<void> => {
    const domains = parseDomains(allowedDomains);
    const permitted = role ? [] : await fetchPermittedDomains(mount); // an existing role may use another issuer
    const outside = domains.find((each) => !isPermitted(each, permitted) && !isPermitted(`host.${each}`, permitted));
    setForbidden(outside ? { domain: outside, permitted } : null);
    if (outside) return;
    await writeRole(mount, name, { domains, allowIpSans, keyType, ttl, isForDevices }, role);
    onSaved();
  };
  const keyOptions = KEY_TYPES.some(([type]) => type === keyType)
    ? KEY_TYPES
    : [...KEY_TYPES, [keyType, keyType] as const];
  return (
    <Form action={save} submitLabel={role ? "Save" : "Create role"}>
      {role ? null : <Field label="Name" required value={name} onValueChange={setName} />}
      <Field
        label="Domains"
        required
        value={allowedDomains}
        onValueChange={setAllowedDomains}
        hint="The role can issue certificates for these domains and their subdomains, such as home.lan for nas.home.lan."
      />
      {forbidden ? <ForbiddenDomainNotice {...forbidden} /> : null}
      <Field
        label="Lifetime"
        value={ttl}
        onValueChange={setTtl}
        hint="The maximum validity of the role's certificates, such as 90d."
      />
      <Collapsible label="More settings">
        <Checkbox label="Allow IP addresses" checked={allowIpSans} onChange={setAllowIpSans} />
        <Select label="Key type" value={keyType} options={keyOptions} onValueChange={setKeyType} />
      </Collapsible>
    </Form>
  );
}
