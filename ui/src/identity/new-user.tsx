import { Plus, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Button } from "../components/button";
import { Dialog } from "../components/dialog";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { listKvMounts, toKvMount } from "../secrets/kv";
import { verbatim } from "../translation";
import { EMPTY_GRANT, type GrantDraft, GrantFields, toGrant } from "./grant-fields";
import type { GrantsByPath } from "./grants-api";
import { type NewCredentials, NewCredentialsDisplay } from "./new-credentials";
import { listInternalGroups, type Profile, ProfileFields } from "./profile";
import { InitialPasswordField } from "./reset-password";
import { USERNAME_FIELD } from "./userpass";
import { createUser } from "./users-api";

/** Creates a userpass user with a profile and grants, and then shows the invitation link or password. */
export function NewUserDialog({ onClose }: { onClose: () => void }): JSX.Element {
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const [drafts, setDrafts] = useState<GrantDraft[]>([EMPTY_GRANT]);
  const [profile, setProfile] = useState<Profile>({ fullName: "", email: "", groups: [] });
  const [credentials, setCredentials] = useState<NewCredentials | null>(null);
  const query = useQuery(
    async () => ({ kvs: (await listKvMounts()).map(toKvMount), groups: await listInternalGroups() }),
    [],
  );
  const add = async (): Promise<void> => {
    const grants: GrantsByPath = {};
    for (const draft of drafts) {
      const grant = await toGrant(draft, query.value?.kvs ?? []);
      if (grant) grants[grant.path] = grant.level;
    }
    const user = await createUser({ name: name.trim(), password, grants, ...profile });
    setCredentials({ user, password });
  };
  if (credentials) {
    return (
      <Dialog title={`User ${verbatim(name.trim())} added`} onClose={onClose}>
        <NewCredentialsDisplay {...credentials} onClose={onClose} />
      </Dialog>
    );
  }
  return (
    <Dialog title="Add user" onClose={onClose}>
      <QueryResult query={query}>
        {({ kvs, groups }) => (
          <Form action={add} submitLabel="Add" onCancel={onClose}>
            <Field label="Username" {...USERNAME_FIELD} autofocus value={name} onValueChange={setName} />
            <ProfileFields
              value={profile}
              groups={groups}
              onChange={(field, value) => setProfile({ ...profile, [field]: value })}
            />
            <InitialPasswordField value={password} onValueChange={setPassword} />
            {kvs.length ? (
              <fieldset>
                <legend>Access to secrets</legend>
                {drafts.map((draft, index) => (
                  <div key={index}>
                    <GrantFields
                      kvs={kvs}
                      value={draft}
                      onChange={(edited) =>
                        setDrafts(drafts.map((previous, position) => (position === index ? edited : previous)))
                      }
                      optional
                    />
                    {drafts.length > 1 ? (
                      <Button
                        label="Remove this grant"
                        icon={Trash2}
                        kind="bare"
                        onClick={() => setDrafts(drafts.filter((_, position) => position !== index))}
                      />
                    ) : null}
                  </div>
                ))}
                {drafts.at(-1)?.level ? (
                  <Button label="Add another grant" icon={Plus} onClick={() => setDrafts([...drafts, EMPTY_GRANT])} />
                ) : null}
              </fieldset>
            ) : null}
          </Form>
        )}
      </QueryResult>
    </Dialog>
  );
}
