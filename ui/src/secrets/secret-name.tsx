import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { navigate } from "../router";
import { verbatim } from "../translation";
import { formatLocation, type KvLocation } from "./accessible-paths";
import { parseSecretPath } from "./kv";

interface Props {
  /** The folders to choose from. */
  locations: KvLocation[];
  submitLabel: string;
  onClose?: () => void;
}

/** Asks for a secret's name and navigates to it, where it can be created if it does not exist. */
export function SecretNameForm({ locations, submitLabel, onClose }: Props): JSX.Element {
  const [selectedIndex, setSelectedIndex] = useState("0");
  const [name, setName] = useState("");
  const open = async (): Promise<void> => {
    const location = locations[Number(selectedIndex)];
    onClose?.();
    if (location) navigate("secrets", location.kv.path + location.folder + parseSecretPath(name));
  };
  return (
    <Form action={open} submitLabel={submitLabel} onCancel={onClose}>
      {locations.length > 1 ? (
        <Select
          label="Location"
          value={selectedIndex}
          options={locations.map((location, index) => [String(index), verbatim(formatLocation(location))])}
          onValueChange={setSelectedIndex}
        />
      ) : null}
      <Field
        label="Name"
        required
        pattern=".*[^\s\/].*"
        title="Enter a name, such as wifi."
        autofocus={Boolean(onClose)}
        value={name}
        onValueChange={setName}
        hint="The name can include folders, such as shop/database."
      />
    </Form>
  );
}
