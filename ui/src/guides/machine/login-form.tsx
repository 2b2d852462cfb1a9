import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Collapsible } from "../../components/collapsible";
import { Field } from "../../components/field";
import { Form } from "../../components/form";
import { Select } from "../../components/select";
import { describeLevel, type GrantsByPath } from "../../identity/grants-api";
import { addMachine, addServiceAccount, type JoinCode, type MachineName } from "../../machines/machines-api";
import { usePublicOrigin } from "../../origin";
import { NAME_FIELD, useChanges } from "../changes";
import { useIssuerCa } from "./issuer-ca";
import { type CiBinding, type CiPlatform, createCiRole } from "./machine-api";

/** The role that was created: a machine with its join code, a service account, or the JWT role of a CI job. */
export type MachineRole = { name: string } & ({ code: JoinCode } | { account: MachineName } | { ci: CiBinding });

const CLIENTS = [
  ["approle", "A machine or container"],
  ["kubernetes", "A Kubernetes service account"],
  ["github", "GitHub Actions"],
  ["gitlab", "GitLab CI"],
] as const;

const PLATFORMS: Record<CiPlatform, { issuer: string; issuerHint: string; repositoryPattern: string }> = {
  github: {
    issuer: "https://token.actions.githubusercontent.com",
    issuerHint: "For GitHub Enterprise Server, enter https://HOST/_services/token.",
    repositoryPattern: "[\\w.\\-]+/[\\w.\\-]+",
  },
  gitlab: {
    issuer: "https://gitlab.com",
    issuerHint: "If you host GitLab yourself, enter its address.",
    repositoryPattern: "[\\w.\\-]+(/[\\w.\\-]+)+",
  },
};

interface Props {
  grants: GrantsByPath;
  onBack: () => void;
  onCreated: (role: MachineRole) => void;
}

/** Renders the form that chooses how the client logs in, and creates its role. */
export function LoginForm({ grants, onBack, onCreated }: Props): JSX.Element {
  const changes = useChanges();
  const address = usePublicOrigin();
  const [name, setName] = useState("");
  const [client, setClient] = useState<(typeof CLIENTS)[number][0]>("approle");
  const [account, setAccount] = useState("");
  const [repository, setRepository] = useState("");
  const [branch, setBranch] = useState("main");
  const [issuers, setIssuers] = useState({ github: PLATFORMS.github.issuer, gitlab: PLATFORMS.gitlab.issuer });
  const [issuerCa, issuerCaFields] = useIssuerCa();
  const [customAudience, setAudience] = useState<string | null>(null);
  const audience = customAudience ?? address;
  const create = async (): Promise<void> => {
    if (client === "approle") {
      return onCreated({ name, code: await addMachine(name, { grants }) });
    }
    if (client === "kubernetes") return onCreated({ name, account: await addServiceAccount(name, account, grants) });
    // The browser cannot report an invalid field in a collapsed section, so these two are checked here. GitLab would
    // expand a variable in the audience.
    if (!/^[\w.:/@%[\]-]+$/.test(audience))
      throw new Error("The audience must be a name or URL without spaces or special characters.");
    if (!issuers[client].trim()) throw new Error("The issuer is required.");
    const ci = {
      platform: client,
      issuer: issuers[client].trim().replace(/\/+$/, ""),
      issuerCa,
      repository,
      branch,
      audience,
    };
    await changes.apply(() => createCiRole(changes, name, grants, ci));
    onCreated({ name, ci });
  };
  return (
    <Form
      action={create}
      submitLabel={client in PLATFORMS ? "Create role" : "Add machine"}
      onCancel={onBack}
      cancelLabel="Back"
    >
      <Field
        label="Name"
        {...NAME_FIELD}
        autofocus
        value={name}
        onValueChange={setName}
        hint="The name of the machine or job, such as nas or deploy."
      />
      <Select
        label="Client"
        value={client}
        options={CLIENTS}
        onValueChange={(value) => setClient(value as typeof client)}
      />
      {client === "approle" ? null : client === "kubernetes" ? (
        <Field
          label="Service account"
          required
          value={account}
          onValueChange={setAccount}
          hint="Enter NAMESPACE/NAME. The Kubernetes auth method must already be configured."
        />
      ) : (
        <>
          <Field
            label="Repository"
            required
            pattern={PLATFORMS[client].repositoryPattern}
            title="Enter one repository as OWNER/NAME, without wildcards."
            value={repository}
            onValueChange={setRepository}
            hint="Only jobs of this repository can log in. Enter OWNER/NAME with its exact capitalization."
          />
          <Field
            label="Branch"
            pattern="[\w.\/\-]+"
            title="Enter one branch, without wildcards."
            placeholder="all branches and tags"
            value={branch}
            onValueChange={setBranch}
            hint="If you leave this empty, anyone who can push to the repository can use the secrets."
          />
          <Collapsible label="More settings">
            <Field
              label="Issuer"
              value={issuers[client]}
              onValueChange={(issuer) => setIssuers({ ...issuers, [client]: issuer })}
              hint={PLATFORMS[client].issuerHint}
            />
            {issuerCaFields}
            <Field
              label="Audience"
              value={audience}
              onValueChange={setAudience}
              hint="The role rejects tokens that were issued for any other audience."
            />
          </Collapsible>
        </>
      )}
      <p>It will have this access:</p>
      <ul>
        {Object.entries(grants).map(([path, level]) => (
          <li key={path}>
            {describeLevel(level)} access to {path.endsWith("/") ? "everything in " : ""}
            <code>{path}</code>
          </li>
        ))}
      </ul>
    </Form>
  );
}
