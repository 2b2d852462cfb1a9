import { Pencil, Trash2, UserPlus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, get, listKeys, nullOnClientError, post, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { ConfirmButton } from "../components/confirm-button";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { PolicyField } from "../components/policy-field";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { MAX_ROWS, TruncationNotice } from "../components/truncation-notice";
import { parseNameList } from "../format";
import { verbatim } from "../translation";

const userApiPath = (mount: string, name: string): string =>
  `auth/${encodePath(mount)}users/${encodeURIComponent(name)}`;

/** `policies` is undefined if the user cannot be read. */
function describePolicies(policies?: string[]): string {
  if (!policies) return "You cannot see this user's policies";
  return policies.length ? `Policies: ${policies.join(", ")}` : "No policies";
}

/** Lists the users of a userpass mount, with actions to add, edit and delete them. */
export function UserpassUsers({ mount }: { mount: string }): JSX.Element {
  const users = useQuery(async () => {
    const path = `auth/${mount}users/new`;
    const may = await fetchCapabilities(path);
    const usernames = await listKeys(`auth/${encodePath(mount)}users`);
    const rows = usernames.slice(0, MAX_ROWS);
    const settings = await Promise.all(
      rows.map((username) => get<{ token_policies: string[] }>(userApiPath(mount, username)).catch(() => null)),
    );
    return {
      count: usernames.length,
      mayWrite: may(path, "create", "update"),
      mayDelete: may(path, "delete"),
      rows: rows.map((username, index) => ({ name: username, policies: settings[index]?.token_policies })),
    };
  }, []);
  return (
    <section>
      <div class="page-head">
        <h2>Users</h2>
        {users.value?.mayWrite ? (
          <DialogButton label="Add user" icon={UserPlus}>
            {(close) => <UserForm mount={mount} onClose={close} onSaved={users.reload} />}
          </DialogButton>
        ) : null}
      </div>
      <QueryResult query={users}>
        {({ rows, count, mayWrite, mayDelete }) => (
          <>
            <TruncationNotice total={count} />
            {rows.length ? null : <p class="quiet">There are no users yet.</p>}
            <ul class="list">
              {rows.map(({ name, policies }) => (
                <ListItem key={name} name={name} subtitle={describePolicies(policies)}>
                  {mayWrite ? (
                    <DialogButton label={`Edit ${verbatim(name)}`} icon={Pencil} iconOnly kind="bare">
                      {(close) => (
                        <UserForm
                          mount={mount}
                          name={name}
                          policies={policies}
                          onClose={close}
                          onSaved={users.reload}
                        />
                      )}
                    </DialogButton>
                  ) : null}
                  {mayDelete ? (
                    <ConfirmButton
                      label="Delete"
                      icon={Trash2}
                      question={`Delete the user ${verbatim(name)}? This also logs them out.`}
                      action={() => remove(userApiPath(mount, name)).then(users.reload)}
                    />
                  ) : null}
                </ListItem>
              ))}
            </ul>
          </>
        )}
      </QueryResult>
    </section>
  );
}

interface Props {
  mount: string;
  /** The user to edit. Omit it to create one. */
  name?: string;
  policies?: string[];
  onClose: () => void;
  onSaved: () => void;
}

function UserForm({ mount, name: existingName = "", policies: savedPolicies, onClose, onSaved }: Props): JSX.Element {
  const [name, setName] = useState(existingName);
  const [password, setPassword] = useState("");
  // Undefined until edited, and only sent then, because the saved policies may be unknown or out of date.
  const [policies, setPolicies] = useState<string>();
  const save = async (): Promise<void> => {
    if (!existingName && (await nullOnClientError(get(userApiPath(mount, name.trim()))))) {
      throw new Error(`A user named ${verbatim(name.trim())} already exists.`);
    }
    await post(userApiPath(mount, name.trim()), {
      ...(password ? { password } : {}),
      token_policies:
        policies === undefined || !(policies.trim() || savedPolicies)
          ? undefined
          : parseNameList(policies, savedPolicies ?? []),
    });
    onClose();
    onSaved();
  };
  return (
    <Form action={save} submitLabel="Save" onCancel={onClose}>
      {existingName ? null : (
        <p>
          This creates only a password login. To invite a person, with a name, email address and groups, go to{" "}
          <a href="#/people">Users</a>.
        </p>
      )}
      {existingName ? null : (
        <Field
          label="Username"
          required
          autofocus
          value={name}
          onValueChange={setName}
          hint="Use letters, digits, dots and hyphens."
        />
      )}
      <Field
        label="New password"
        type="password"
        autocomplete="new-password"
        required={!existingName}
        hint={existingName ? "Leave empty to keep the current password." : undefined}
        value={password}
        onValueChange={setPassword}
      />
      <PolicyField
        value={policies ?? savedPolicies?.join(", ") ?? ""}
        onValueChange={setPolicies}
        {...(existingName && !savedPolicies
          ? { hint: "Leave empty to keep the current policies. What you enter replaces all of them." }
          : {})}
      />
    </Form>
  );
}
