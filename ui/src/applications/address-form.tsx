import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { showToast } from "../components/toast";
import { addressOf, moveUris, normalizeAddress, parseAddress, withAddress } from "./address";
import { type Client, clientPath } from "./clients-api";
import { OTHER } from "./presets";

interface Props {
  name: string;
  client: Client;
  onSaved: () => void;
  onClose: () => void;
}

/** Changes an application's address. Its redirect URIs follow the address until the user edits them. */
export function AddressForm({ name, client, onSaved, onClose }: Props): JSX.Element {
  const saved = addressOf(client);
  const [input, setInput] = useState(saved);
  const [editedUris, setEditedUris] = useState<string>();
  const newAddress = (input !== saved && normalizeAddress(input)) || saved;
  const uris = editedUris ?? moveUris(client.redirect_uris, saved, newAddress).join("\n");
  const save = async (): Promise<void> => {
    const address = input === saved ? saved : parseAddress(input, OTHER.exampleAddress);
    const redirectUris = uris.trim().split(/\s*\n\s*/);
    if (!redirectUris.every((uri) => /^[a-z][a-z\d+.-]*:/i.test(uri)))
      throw new Error(`Enter complete redirect URIs, such as ${OTHER.exampleAddress}/callback.`);
    await post(clientPath(name), { ...withAddress(client, address, redirectUris) });
    showToast("Address saved. Update the application's own settings too.");
    onSaved();
    onClose();
  };
  return (
    <Form action={save} submitLabel="Save" onCancel={onClose}>
      <Field
        label="Address"
        hint="The URL at which users open the application."
        autofocus
        value={input}
        onValueChange={setInput}
      />
      <Field
        label="Redirect URIs"
        hint="One on each line. After a login, users can return only to these."
        multiline
        required
        value={uris}
        onValueChange={setEditedUris}
      />
    </Form>
  );
}
