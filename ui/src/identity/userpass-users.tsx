import { Pencil, Trash2, UserPlus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { create, encodePath, get, hasStatus, listKeys, nullIfDenied, post, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { ConfirmButton } from "../components/confirm-button";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { PolicyField } from "../components/policy-field";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useDraft } from "../components/use-draft";
import { requireUnchanged } from "../components/unchanged";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";
import { RevocationEffects } from "./revocation-effects";
import { USERNAME_FIELD } from "./userpass";

const userApiPath = (mount: string, name: string): string =>
  `auth/${encodePath(mount)}users/${encodeURIComponent(name)}`;

/** Fetch a user's policies, or null if the token may not read the user. */
const fetchPolicies = (path: string): Promise<string[] | null> =>
  nullIfDenied(get<{ token_policies: string[] }>(path).then((user) => user.token_policies));

function describePolicies(policies: string[] | null): string {
  if (!policies) return "You cannot see this user's policies";
  return policies.length ? `Policies: ${policies.join(", ")}` : "No policies";
}

/** Lists the users of a userpass mount, with actions to add, edit and delete them. */
export function UserpassUsers({ mount }: { mount: string }): JSX.Element {
  const users = useQuery(async () => {
    const path = `auth/${mount}users/new`;
    const [may, names] = await Promise.all([fetchCapabilities(path), listKeys(`auth/${encodePath(mount)}users`)]);
    return { names, mayWrite: may(path, "create", "update"), mayDelete: may(path, "delete") };
  }, [mount]);
  return (
    <section>
      <div class="page-head">
        <h2>Users</h2>
        {users.value?.mayWrite ? (
          <DialogButton label="Add user" icon={UserPlus}>
            {(close) => <NewUserForm mount={mount} onClose={close} />}
          </DialogButton>
        ) : null}
      </div>
      <QueryResult query={users}>
        {({ names, ...permissions }) =>
          names.length ? (
            <SearchableList items={names} label="Search users" textOf={(name) => name}>
              {(matches) => (
                <ul class="list">
                  {matches.map((name) => (
                    <UserRow key={name} mount={mount} name={name} {...permissions} />
                  ))}
                </ul>
              )}
            </SearchableList>
          ) : (
            <p class="quiet">There are no users yet.</p>
          )
        }
      </QueryResult>
    </section>
  );
}

interface RowProps {
  mount: string;
  name: string;
  mayWrite: boolean;
  mayDelete: boolean;
}

function UserRow({ mount, name, mayWrite, mayDelete }: RowProps): JSX.Element {
  const path = userApiPath(mount, name);
  const { value: policies } = useQuery(() => fetchPolicies(path), [path]);
  const deleteUser = async (): Promise<void> => {
    if (policies) await requireUnchanged<string[] | null>(policies, fetchPolicies(path));
    await remove(path);
  };
  const subtitle = policies === undefined ? "…" : describePolicies(policies);
  return (
    <ListItem name={name} subtitle={subtitle}>
      {mayWrite && policies !== undefined ? (
        <DialogButton label={`Edit ${verbatim(name)}`} icon={Pencil} iconOnly kind="bare">
          {(close) => <EditUserForm path={path} policies={policies} onClose={close} />}
        </DialogButton>
      ) : null}
      {mayDelete ? (
        <ConfirmButton
          label="Delete"
          icon={Trash2}
          question={`Delete the user ${verbatim(name)}?`}
          details={<RevocationEffects event="account_deleted" authType="userpass" />}
          action={deleteUser}
        />
      ) : null}
    </ListItem>
  );
}

interface FormProps {
  onClose: () => void;
}

const PASSWORD_FIELD = { label: "New password", type: "password", autocomplete: "new-password" } as const;

function NewUserForm({ mount, onClose }: FormProps & { mount: string }): JSX.Element {
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const [policies, setPolicies] = useState<string[]>([]);
  const add = async (): Promise<void> => {
    const body = { password, token_policies: policies.length ? policies : undefined }; // A policy may deny this parameter.
    await create(userApiPath(mount, name.trim()), body).catch((error) => {
      throw hasStatus(error, 412) ? new Error(`A user named ${verbatim(name.trim())} already exists.`) : error;
    });
    onClose();
  };
  return (
    <Form action={add} submitLabel="Save" onCancel={onClose}>
      <p>
        This creates only a password login. To invite a person, with a name, email address and groups, go to{" "}
        <a href="#/people">Users</a>.
      </p>
      <Field label="Username" {...USERNAME_FIELD} autofocus value={name} onValueChange={setName} />
      <Field {...PASSWORD_FIELD} required value={password} onValueChange={setPassword} />
      <PolicyField value={policies} onValueChange={setPolicies} />
    </Form>
  );
}

const toFields = (policies: string[] | null): { password: string; token_policies: string[] } => ({
  password: "",
  token_policies: policies ?? [],
});

function EditUserForm({
  path,
  policies,
  onClose,
}: FormProps & { path: string; policies: string[] | null }): JSX.Element {
  const draft = useDraft(toFields(policies), {
    read: async () => toFields(await fetchPolicies(path)),
    write: (changes) => post(path, changes),
    sets: ["token_policies"],
  });
  return (
    <Form action={() => draft.save().then(onClose)} submitLabel="Save" onCancel={onClose}>
      <Field {...PASSWORD_FIELD} hint="Leave empty to keep the current password." {...draft.bind("password")} />
      <PolicyField
        {...draft.bind("token_policies")}
        hint={policies ? undefined : "Leave empty to keep the current policies. What you enter replaces all of them."}
      />
    </Form>
  );
}
