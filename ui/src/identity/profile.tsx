import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get, listWithInfo, nullOnClientError, post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { SaveForm } from "../components/save-form";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";
import { type Entity, entityDisplayName, type Group, isGeneratedEntityName } from "./model";
import "./profile.css";

/** What OIDC applications learn about a user, apart from the username. */
export interface Profile {
  fullName: string;
  email: string;
  /** Group IDs. */
  groups: string[];
}

type GroupName = Pick<Group, "id" | "name">;

const groupPath = (id: string): string => `identity/group/id/${id}`;

/** List the groups whose members are managed here, or none if the token may not list groups. */
export async function listInternalGroups(): Promise<GroupName[]> {
  const response = await nullOnClientError(listWithInfo<Group>("identity/group/id"));
  return (response?.keys ?? [])
    .filter((id) => response?.key_info?.[id]?.type !== "external")
    .map((id) => ({ id, name: response?.key_info?.[id]?.name ?? id }))
    .sort((a, b) => a.name.localeCompare(b.name));
}

interface FieldsProps {
  value: Profile;
  /** The groups to offer. */
  groups: GroupName[];
  onChange: (profile: Profile) => void;
}

/** Renders the fields for a user's full name, email address and groups. */
export function ProfileFields({ value, groups, onChange }: FieldsProps): JSX.Element {
  const setMember = (id: string, isMember: boolean): void =>
    onChange({ ...value, groups: isMember ? [...value.groups, id] : value.groups.filter((other) => other !== id) });
  return (
    <>
      <Field label="Full name" value={value.fullName} onValueChange={(fullName) => onChange({ ...value, fullName })} />
      <Field
        label="Email address"
        type="email"
        hint="Many applications need an address. They trust it, and may use it to find the user's existing account."
        value={value.email}
        onValueChange={(email) => onChange({ ...value, email })}
      />
      {groups.length ? (
        <fieldset>
          <legend>Groups</legend>
          {groups.map(({ id, name }) => (
            <Checkbox
              key={id}
              label={verbatim(name)}
              checked={value.groups.includes(id)}
              onChange={(checked) => setMember(id, checked)}
            />
          ))}
        </fieldset>
      ) : null}
    </>
  );
}

interface Props {
  path: string;
  entity: Entity;
  onChanged: () => void;
}

async function setMembership(groupId: string, entityId: string, isMember: boolean): Promise<void> {
  const others = ((await get<Group>(groupPath(groupId))).member_entity_ids ?? []).filter((id) => id !== entityId);
  await post(groupPath(groupId), { member_entity_ids: isMember ? [...others, entityId] : others });
}

/** Lets an administrator edit a user's full name, email address and groups. */
export function ProfileCard({ path, entity, onChanged }: Props): JSX.Element {
  const saved: Profile = {
    fullName: entity.metadata?.name ?? "",
    email: entity.metadata?.email ?? "",
    groups: entity.direct_group_ids ?? [],
  };
  // The edits are compared with what the form started from, so that concurrent changes are not overwritten.
  const [initial, setInitial] = useState(saved);
  const [profile, setProfile] = useState(saved);
  const groups =
    useQuery(async () => {
      const internal = await listInternalGroups();
      const may = await fetchCapabilities(...internal.map(({ id }) => groupPath(id)));
      return internal.filter(({ id }) => may(groupPath(id), "read", "update"));
    }, []).value ?? [];
  const save = async (): Promise<void> => {
    if (profile.fullName !== initial.fullName || profile.email !== initial.email) {
      // A write replaces all metadata, so the other keys are read again just before it.
      const { name: _name, email: _email, ...metadata } = (await get<Entity>(path)).metadata ?? {};
      if (profile.fullName.trim()) metadata.name = profile.fullName.trim();
      if (profile.email.trim()) metadata.email = profile.email.trim();
      await post(path, { metadata });
    }
    for (const { id } of groups) {
      const isMember = profile.groups.includes(id);
      if (isMember !== initial.groups.includes(id)) await setMembership(id, entity.id, isMember);
    }
    setInitial(profile);
    onChanged();
  };
  return (
    <Card title="Profile">
      {isGeneratedEntityName(entity.name) ? <UsernameOffer path={path} entity={entity} onChanged={onChanged} /> : null}
      <SaveForm action={save}>
        <ProfileFields value={profile} groups={groups} onChange={setProfile} />
      </SaveForm>
    </Card>
  );
}

/** Offers to replace an entity's generated name. It is never done automatically: applications may rely on the name. */
function UsernameOffer({ path, entity, onChanged }: Props): JSX.Element {
  const [username, setUsername] = useState(entityDisplayName(entity));
  const rename = async (close: () => void): Promise<void> => {
    await post(path, { name: username.trim() });
    close();
    onChanged();
  };
  return (
    <div class="offer">
      <p>Applications know this user as {verbatim(entity.name)}.</p>
      <DialogButton label="Choose a username">
        {(close) => (
          <Form action={() => rename(close)} submitLabel="Rename" onCancel={close}>
            <p>
              If this user has already logged in to an application, it may keep the name {verbatim(entity.name)}, or
              create a second account. Policies that mention the old name need the new one.
            </p>
            <Field label="Username for applications" required autofocus value={username} onValueChange={setUsername} />
          </Form>
        )}
      </DialogButton>
    </div>
  );
}
