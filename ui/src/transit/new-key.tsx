import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import { Select } from "../components/select";

const KEY_TYPES = [
  ["aes256-gcm96", "encryption (AES-256-GCM)"],
  ["ed25519", "signatures (Ed25519)"],
  ["ecdsa-p256", "signatures (ECDSA P-256)"],
  ["rsa-4096", "encryption and signatures (RSA 4096)"],
] as const;

export function NewKeyButton({ mount, onCreated }: { mount: string; onCreated: () => void }): JSX.Element | null {
  const [name, setName] = useState("");
  const [type, setType] = useState<string>(KEY_TYPES[0][0]);
  const path = `${mount}keys/new`;
  const may = useQuery(() => fetchCapabilities(path), []);
  const create = async (): Promise<void> => {
    await post(`${encodePath(mount)}keys/${encodeURIComponent(name)}`, { type });
    setName("");
    onCreated();
  };
  if (!may.value?.(path, "create") && !may.value?.(path, "update")) return null;
  return (
    <DialogButton label={`New key in ${mount}`} icon={Plus}>
      {(close) => (
        <Form action={() => create().then(close)} submitLabel="Create" onCancel={close}>
          <Field
            label="Name"
            required
            autofocus
            value={name}
            onValueChange={setName}
            hint="Use letters, digits, dots and hyphens."
          />
          <Select label="Key type" value={type} options={KEY_TYPES} onValueChange={setType} />
        </Form>
      )}
    </DialogButton>
  );
}
