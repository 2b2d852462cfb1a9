import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { create, encodePath } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { PATH_NAME_FIELD } from "../components/name-field";
import { Select } from "../components/select";
import { AUDIT_DEVICES_PATH } from "./paths";

/** The audit device types, each with the option that sets its target. */
const DEVICE_TYPES: Record<
  string,
  { title: string; option: string; label: string; defaultValue: string; hint: string }
> = {
  file: {
    title: "File on the server",
    option: "file_path",
    label: "File",
    defaultValue: "/var/log/caveau/audit.log",
    hint: "Only file audit devices can be searched in the UI.",
  },
  syslog: {
    title: "syslog",
    option: "tag",
    label: "Tag",
    defaultValue: "caveau",
    hint: "The program name that syslog adds to each entry.",
  },
  socket: {
    title: "Socket",
    option: "address",
    label: "Address",
    defaultValue: "",
    hint: "Host and port, such as logs.home.lan:5170.",
  },
  http: {
    title: "Log server (HTTP)",
    option: "uri",
    label: "Address",
    defaultValue: "",
    hint: "For example, https://logs.home.lan/in.",
  },
};
const ROTATE_AFTER_BYTES = 100 * 2 ** 20;

function unusedName(type: string, takenPaths: string[]): string {
  let name = type;
  for (let number = 2; takenPaths.includes(`${name}/`); number++) name = `${type}-${number}`;
  return name;
}

export function NewAuditDeviceForm({
  takenPaths,
  onCreated,
  onClose,
}: {
  /** The paths of the existing devices, which end in a slash. */
  takenPaths: string[];
  onCreated: () => void;
  onClose: () => void;
}): JSX.Element {
  const [type, setType] = useState("file");
  const [target, setTarget] = useState("");
  const [name, setName] = useState("");
  const suggestedName = unusedName(type, takenPaths);
  const { option, label, defaultValue, hint } = DEVICE_TYPES[type] as (typeof DEVICE_TYPES)[string];
  const enable = async (): Promise<void> => {
    // Rotate the file: if the disk fills up, the server rejects the requests that it cannot audit.
    const rotation = type === "file" ? { rotate_bytes: String(ROTATE_AFTER_BYTES), rotate_max_files: "10" } : {};
    await create(`${AUDIT_DEVICES_PATH}/${encodePath(name.trim() || suggestedName)}`, {
      type,
      options: { [option]: target.trim() || defaultValue, ...rotation },
    });
    onCreated();
  };
  return (
    <Form action={enable} submitLabel="Create" onCancel={onClose}>
      <Select
        label="Destination"
        value={type}
        options={Object.entries(DEVICE_TYPES).map(([deviceType, { title }]) => [deviceType, title])}
        onValueChange={setType}
      />
      <Field
        label={label}
        required={!defaultValue}
        placeholder={defaultValue}
        value={target}
        onValueChange={setTarget}
        hint={hint}
      />
      <Field
        label="Name"
        {...PATH_NAME_FIELD}
        required={false}
        placeholder={suggestedName}
        value={name}
        onValueChange={setName}
      />
    </Form>
  );
}
