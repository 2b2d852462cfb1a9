import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Checkbox } from "../components/checkbox";
import { Collapsible } from "../components/collapsible";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { trimMountPath } from "../engines/mounts";
import { createRootCa, guessDomain, isIpAddress, parseDomains } from "./ca-api";

interface Props {
  /** The PKI mount to use. If omitted, the user enters a mount path. */
  mount?: string | undefined;
  /** The domain to suggest. */
  domain?: string;
  /** Called with the mount path and the domain text that the user entered. */
  onCreated: (mount: string, domain: string) => void;
}

/** Renders the form that generates a root CA. */
export function NewCaForm({ mount, domain: suggestedDomain, onCreated }: Props): JSX.Element {
  const [name, setName] = useState(`${suggestedDomain || "Home"} CA`);
  const [domain, setDomain] = useState(suggestedDomain || guessDomain(location.hostname));
  const [constrained, setConstrained] = useState(true);
  const [ttl, setTtl] = useState("3650d");
  const [path, setPath] = useState(mount ?? "pki");
  const create = async (): Promise<void> => {
    const domains = parseDomains(domain);
    if (!domains.length || domains.some(isIpAddress))
      throw new Error("Enter a domain, such as home.lan, and not an IP address.");
    await createRootCa({ mount: path, name, domains: constrained ? domains : [], ttl });
    onCreated(`${trimMountPath(path)}/`, domain);
  };
  return (
    <Form action={create} submitLabel="Create CA">
      <Field
        label="Name"
        required
        value={name}
        onValueChange={setName}
        hint="Devices show this name in their list of trusted CAs."
      />
      <Field
        label="Network domain"
        required
        value={domain}
        onValueChange={setDomain}
        hint="The suffix that your host names share, such as home.lan for nas.home.lan."
      />
      <Collapsible label="More settings">
        <Checkbox label="Restrict the CA to this domain" checked={constrained} onChange={setConstrained} />
        <p class="quiet">
          Without this restriction, anyone who steals the CA's key can impersonate any website to your devices.
        </p>
        <Field label="Lifetime" required value={ttl} onValueChange={setTtl} hint="For example, 3650d." />
        {mount ? null : <Field label="Path" required value={path} onValueChange={setPath} />}
      </Collapsible>
    </Form>
  );
}
