import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get, post } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { showToast } from "../components/toast";
import { useDraft } from "../components/use-draft";
import { addressOf, moveUris, normalizeAddress, parseAddress, parseProtectedAddress, withAddress } from "./address";
import { type Client, clientPath } from "./clients-api";
import { NO_LOGIN, OTHER } from "./presets";

interface Props {
  name: string;
  client: Client;
  onClose: () => void;
}

const toFields = (client: Client): { address: string; uris: string } => ({
  address: addressOf(client),
  uris: client.redirect_uris.join("\n"),
});

/** Changes an application's address. Its redirect URIs follow the address until the user edits them. */
export function AddressForm({ name, client, onClose }: Props): JSX.Element {
  const [hasEditedUris, setHasEditedUris] = useState(false);
  const draft = useDraft(toFields(client), {
    read: async () => toFields(await get<Client>(clientPath(name))),
    write: async (changes, merged) => {
      const address =
        changes.address === undefined ? merged.address : parseAddress(changes.address, OTHER.exampleAddress);
      const redirectUris = merged.uris.trim().split(/\s*\n\s*/);
      if (!redirectUris.every((uri) => /^[a-z][a-z\d+.-]*:/i.test(uri)))
        throw new Error(`Enter complete redirect URIs, such as ${OTHER.exampleAddress}/callback.`);
      await post(clientPath(name), { ...withAddress(await get<Client>(clientPath(name)), address, redirectUris) });
    },
  });
  const setAddress = (input: string): void => {
    draft.set("address", input);
    if (hasEditedUris) return;
    const saved = addressOf(client);
    const address = (input !== saved && normalizeAddress(input)) || saved;
    draft.set("uris", moveUris(client.redirect_uris, saved, address).join("\n"));
  };
  const setUris = (text: string): void => {
    setHasEditedUris(true);
    draft.set("uris", text);
  };
  const save = async (): Promise<void> => {
    await draft.save();
    showToast("Address saved. Update the application's own settings too.");
    onClose();
  };
  return (
    <Form action={save} submitLabel="Save" onCancel={onClose}>
      <Field
        label="Address"
        hint="The URL at which users open the application."
        autofocus
        value={draft.values.address}
        onValueChange={setAddress}
      />
      <Field
        label="Redirect URIs"
        hint="One on each line. After a login, users can return only to these."
        multiline
        required
        value={draft.values.uris}
        onValueChange={setUris}
      />
    </Form>
  );
}

/** Changes the address of an application that a reverse proxy protects. */
export function ProtectedAddressForm({ name, client, onClose }: Props): JSX.Element {
  const draft = useDraft(
    { address: addressOf(client) },
    {
      read: async () => ({ address: addressOf(await get<Client>(clientPath(name))) }),
      write: async (_, { address }) =>
        void (await post(clientPath(name), {
          protected_address: parseProtectedAddress(address, NO_LOGIN.exampleAddress),
        })),
    },
  );
  const save = async (): Promise<void> => {
    await draft.save();
    showToast("Address saved. Update the proxy's configuration too.");
    onClose();
  };
  return (
    <Form action={save} submitLabel="Save" onCancel={onClose}>
      <Field
        label="Address"
        hint="The URL at which users open the application."
        autofocus
        required
        value={draft.values.address}
        onValueChange={(address) => draft.set("address", address)}
      />
    </Form>
  );
}
