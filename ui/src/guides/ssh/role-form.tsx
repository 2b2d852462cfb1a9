import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath } from "../../api";
import { Checkbox } from "../../components/checkbox";
import { Field } from "../../components/field";
import { Form } from "../../components/form";
import { parseNameList } from "../../format";
import { NAME_FIELD, useChanges } from "../changes";

export interface SshRole {
  name: string;
  /** The username that the login command uses. */
  defaultUser: string;
}

/** Excludes `*`, which would allow every user, and a leading hyphen, which ssh would take for an option. */
const USERNAME = /^\w[\w.@-]*$/;

/** `vault ssh` always requests all of these, and fails if the role denies one. */
const EXTENSIONS = "permit-pty,permit-port-forwarding,permit-agent-forwarding,permit-X11-forwarding,permit-user-rc";

/** Renders the form that creates a role for user certificates. */
export function SshRoleForm({ mount, onCreated }: { mount: string; onCreated: (role: SshRole) => void }): JSX.Element {
  const changes = useChanges();
  const [name, setName] = useState("admins");
  const [usernames, setUsernames] = useState("");
  const [ttl, setTtl] = useState("8h");
  const [allowForwarding, setAllowForwarding] = useState(true);
  const create = async (): Promise<void> => {
    const users = parseNameList(usernames);
    const [defaultUser] = users;
    if (!defaultUser) throw new Error("Enter at least one username.");
    const invalid = users.find((user) => !USERNAME.test(user));
    if (invalid) throw new Error(`“${invalid}” is not a valid username.`);
    await changes.apply(() =>
      changes.create(`the role ${name}`, encodePath(`${mount}/roles/${name}`), {
        key_type: "ca",
        allow_user_certificates: true,
        allowed_users: users.join(","),
        default_user: defaultUser,
        allowed_extensions: allowForwarding ? EXTENSIONS : "",
        default_extensions: { "permit-pty": "", ...(allowForwarding ? { "permit-port-forwarding": "" } : {}) },
        ttl,
        max_ttl: ttl,
      }),
    );
    onCreated({ name, defaultUser });
  };
  return (
    <Form action={create} submitLabel="Create role">
      <Field label="Name" {...NAME_FIELD} value={name} onValueChange={setName} />
      <Field
        label="Usernames"
        required
        autofocus
        value={usernames}
        onValueChange={setUsernames}
        hint="The accounts on your hosts that a certificate can log in to, such as ann, deploy."
      />
      <Field
        label="Lifetime"
        required
        value={ttl}
        onValueChange={setTtl}
        hint="Caveau cannot revoke SSH certificates, so keep their lifetime short."
      />
      <Checkbox
        label="Allow port, agent and X11 forwarding (for jump hosts and “vault ssh”)"
        checked={allowForwarding}
        onChange={setAllowForwarding}
      />
    </Form>
  );
}
