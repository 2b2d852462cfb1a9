import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get, listWithInfo, nullIfDenied, post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { SaveForm } from "../components/save-form";
import { useDraft } from "../components/use-draft";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";
import { HolderChecklist } from "./holder-checklist";
import { type Entity, entityDisplayName, type Group, IDENTITY_NAME_FIELD, isGeneratedEntityName } from "./model";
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
  const response = await nullIfDenied(listWithInfo<Group>("identity/group/id"));
  return (response?.keys ?? [])
    .filter((id) => response?.key_info?.[id]?.type !== "external")
    .map((id) => ({ id, name: response?.key_info?.[id]?.name ?? id }))
    .sort((a, b) => a.name.localeCompare(b.name));
}

interface FieldsProps {
  value: Profile;
  /** The groups to offer. */
  groups: GroupName[];
  onChange: <K extends keyof Profile>(field: K, value: Profile[K]) => void;
}

/** Renders the fields for a user's full name, email address and groups. */
export function ProfileFields({ value, groups, onChange }: FieldsProps): JSX.Element {
  return (
    <>
      <Field label="Full name" value={value.fullName} onValueChange={(fullName) => onChange("fullName", fullName)} />
      <Field
        label="Email address"
        type="email"
        hint="Many applications need an address. They trust it, and may use it to find the user's existing account."
        value={value.email}
        onValueChange={(email) => onChange("email", email)}
      />
      <HolderChecklist
        legend="Groups"
        holders={groups}
        value={value.groups}
        onChange={(ids) => onChange("groups", ids)}
      />
    </>
  );
}

interface Props {
  path: string;
  entity: Entity;
}

async function setMembership(groupId: string, entityId: string, isMember: boolean): Promise<void> {
  const others = ((await get<Group>(groupPath(groupId))).member_entity_ids ?? []).filter((id) => id !== entityId);
  await post(groupPath(groupId), { member_entity_ids: isMember ? [...others, entityId] : others });
}

const toProfile = ({ metadata, direct_group_ids: groups }: Entity): Profile => ({
  fullName: metadata?.name ?? "",
  email: metadata?.email ?? "",
  groups: groups ?? [],
});

async function saveProfile(path: string, { fullName, email, groups }: Partial<Profile>): Promise<void> {
  const entity = await get<Entity>(path);
  if (fullName !== undefined || email !== undefined) {
    const metadata = { ...entity.metadata }; // A write replaces all keys.
    for (const [key, text] of Object.entries({ name: fullName, email })) {
      if (text?.trim()) metadata[key] = text.trim();
      else if (text !== undefined) delete metadata[key];
    }
    await post(path, email?.trim() ? { metadata, unique_email: true } : { metadata });
  }
  if (!groups) return;
  const current = entity.direct_group_ids ?? [];
  for (const id of new Set([...current, ...groups])) {
    if (groups.includes(id) !== current.includes(id)) await setMembership(id, entity.id, groups.includes(id));
  }
}

/** Lets an administrator edit a user's full name, email address and groups. */
export function ProfileCard({ path, entity, onSaved }: Props & { onSaved?: () => void }): JSX.Element {
  const draft = useDraft(toProfile(entity), {
    read: async () => toProfile(await get<Entity>(path)),
    write: (changes) => saveProfile(path, changes),
    sets: ["groups"],
  });
  const groups =
    useQuery(async () => {
      const internal = await listInternalGroups();
      const may = await fetchCapabilities(...internal.map(({ id }) => groupPath(id)));
      return internal.filter(({ id }) => may(groupPath(id), "read", "update"));
    }, []).value ?? [];
  return (
    <Card title="Profile">
      {isGeneratedEntityName(entity.name) ? <UsernameOffer path={path} entity={entity} /> : null}
      <SaveForm action={() => draft.save().then(onSaved)}>
        <ProfileFields value={draft.values} groups={groups} onChange={draft.set} />
      </SaveForm>
    </Card>
  );
}

/** Offers to replace an entity's generated name. It is never done automatically: applications may rely on the name. */
function UsernameOffer({ path, entity }: Props): JSX.Element {
  const [username, setUsername] = useState(entityDisplayName(entity));
  const rename = async (close: () => void): Promise<void> => {
    await post(path, { name: username.trim() });
    close();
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
            <Field
              label="Username for applications"
              {...IDENTITY_NAME_FIELD}
              autofocus
              value={username}
              onValueChange={setUsername}
            />
          </Form>
        )}
      </DialogButton>
    </div>
  );
}
