import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get, post } from "../api";
import { Card } from "../components/card";
import { Field } from "../components/field";
import { SaveForm } from "../components/save-form";
import { type Entity, isGeneratedEntityName } from "./model";

interface Props {
  path: string;
  entity: Entity;
  onChanged: () => void;
}

/** Lets an administrator set the name and the email address that OIDC applications receive for an entity. */
export function ProfileCard({ path, entity, onChanged }: Props): JSX.Element {
  const [fullName, setFullName] = useState(entity.metadata?.name ?? "");
  const [email, setEmail] = useState(entity.metadata?.email ?? "");
  const [username, setUsername] = useState("");
  const save = async (): Promise<void> => {
    // A write replaces all metadata, so the other keys are read again just before it.
    const { name: _name, email: _email, ...metadata } = (await get<Entity>(path)).metadata ?? {};
    if (fullName.trim()) metadata.name = fullName.trim();
    if (email.trim()) metadata.email = email.trim();
    await post(path, { metadata, name: username.trim() || undefined });
    onChanged();
  };
  return (
    <Card title="Profile for applications">
      <SaveForm action={save}>
        {isGeneratedEntityName(entity.name) ? (
          <Field
            label="Username for applications"
            hint="Set this before the user's first login to an application. It becomes the entity's name."
            placeholder={entity.name}
            value={username}
            onValueChange={setUsername}
          />
        ) : null}
        <Field label="Full name" value={fullName} onValueChange={setFullName} />
        <Field
          label="Email address"
          type="email"
          hint="Applications trust this address, and may use it to find the user's existing account."
          value={email}
          onValueChange={setEmail}
        />
      </SaveForm>
    </Card>
  );
}
