import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { create, encodePath } from "../api";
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

const NAME_RULE = "Use letters, digits, dots, hyphens and underscores. Begin and end with a letter or digit.";

export function NewKeyButton({
  mount,
  onCreated,
}: {
  mount: string;
  onCreated: (name: string) => void;
}): JSX.Element | null {
  const [name, setName] = useState("");
  const [type, setType] = useState<string>(KEY_TYPES[0][0]);
  const path = `${mount}keys/new`;
  const may = useQuery(() => fetchCapabilities(path), [path]);
  const createKey = async (): Promise<void> => {
    await create(encodePath(`${mount}keys/${name.trim()}`), { type });
    setName("");
    onCreated(name.trim());
  };
  if (!may.value?.(path, "create") && !may.value?.(path, "update")) return null;
  return (
    <DialogButton label={`New key in ${mount}`} icon={Plus}>
      {(close) => (
        <Form action={() => createKey().then(close)} submitLabel="Create" onCancel={close}>
          <Field
            label="Name"
            required
            autofocus
            value={name}
            onValueChange={setName}
            pattern="\s*\w([\w.\-]*\w)?\s*"
            title={NAME_RULE}
            hint={NAME_RULE}
          />
          <Select label="Key type" value={type} options={KEY_TYPES} onValueChange={setType} />
        </Form>
      )}
    </DialogButton>
  );
}
