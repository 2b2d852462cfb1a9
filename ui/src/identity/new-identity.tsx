import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get, post } from "../api";
import { Dialog } from "../components/dialog";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { navigate } from "../router";

interface Props {
  kind: "entity" | "group";
  title: string;
  onClose: () => void;
}

/** Creates an entity or group by name and navigates to it. If it already exists, only navigates. */
export function NewIdentityDialog({ kind, title, onClose }: Props): JSX.Element {
  const [name, setName] = useState("");
  const create = async (): Promise<void> => {
    const { id } = await post<{ id?: string }>(`identity/${kind}`, { name }); // no ID if it already exists
    navigate(kind, id ?? (await get<{ id: string }>(`identity/${kind}/name/${encodeURIComponent(name)}`)).id);
  };
  return (
    <Dialog title={title} onClose={onClose}>
      <Form action={create} submitLabel="Create" onCancel={onClose}>
        <Field label="Name" required autofocus value={name} onValueChange={setName} />
      </Form>
    </Dialog>
  );
}
