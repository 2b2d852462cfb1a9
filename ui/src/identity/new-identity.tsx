import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { create } from "../api";
import { Dialog } from "../components/dialog";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { navigate } from "../router";
import { IDENTITY_NAME_FIELD } from "./model";

interface Props {
  kind: "entity" | "group";
  title: string;
  onClose: () => void;
}

/** Creates an entity or group by name and navigates to it. */
export function NewIdentityDialog({ kind, title, onClose }: Props): JSX.Element {
  const [name, setName] = useState("");
  const add = async (): Promise<void> =>
    navigate(kind, (await create<{ id: string }>(`identity/${kind}`, { name: name.trim() })).id);
  return (
    <Dialog title={title} onClose={onClose}>
      <Form action={add} submitLabel="Create" onCancel={onClose}>
        <Field label="Name" {...IDENTITY_NAME_FIELD} autofocus value={name} onValueChange={setName} />
      </Form>
    </Dialog>
  );
}
