import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { writeSchedule } from "./schedule";

const INTERVALS = [
  ["1h", "every hour"],
  ["6h", "every 6 hours"],
  ["24h", "every day"],
  ["168h", "every week"],
] as const;

const STORAGE_TYPES = [
  ["local", "Directory on the server"],
  ["aws-s3", "S3 bucket"],
] as const;

/** The API name, label and hint of each S3 setting. Those with a hint are optional. */
const S3_FIELDS: [string, string, string?][] = [
  ["aws_s3_bucket", "Bucket"],
  ["aws_s3_region", "Region"],
  ["aws_s3_endpoint", "Endpoint", "Host and port. Leave empty for AWS."],
  ["aws_access_key_id", "Access key"],
  ["aws_secret_access_key", "Secret key"],
];

/** Renders the form that creates a snapshot schedule for a local directory or an S3 bucket. */
export function ScheduleForm({ onSaved, onClose }: { onSaved: () => void; onClose: () => void }): JSX.Element {
  const [name, setName] = useState("daily");
  const [interval, setInterval] = useState("24h");
  const [retain, setRetain] = useState("14");
  const [storageType, setStorageType] = useState("local");
  const [directory, setDirectory] = useState("/var/lib/caveau/snapshots");
  const [s3Settings, setS3Settings] = useState<Record<string, string>>({});
  const save = async (): Promise<void> => {
    const target: Record<string, string> =
      storageType === "local" ? { path_prefix: directory } : { ...s3Settings, aws_s3_force_path_style: "true" };
    await writeSchedule(name, { interval, retain, storage_type: storageType, file_prefix: name, ...target });
    onSaved();
  };
  return (
    <Form action={save} submitLabel="Create" onCancel={onClose}>
      <Field label="Name" required value={name} onValueChange={setName} />
      <Select label="Frequency" value={interval} options={INTERVALS} onValueChange={setInterval} />
      <Field
        label="Snapshots to keep"
        type="number"
        min={1}
        required
        value={retain}
        onValueChange={setRetain}
        hint="When this number is exceeded, the oldest snapshot is deleted."
      />
      <Select label="Destination" value={storageType} options={STORAGE_TYPES} onValueChange={setStorageType} />
      {storageType === "local" ? (
        <Field
          label="Directory"
          required
          value={directory}
          onValueChange={setDirectory}
          hint="Copy this directory to another machine regularly. Otherwise, a disk failure destroys the snapshots too."
        />
      ) : (
        S3_FIELDS.map(([key, label, hint]) => (
          <Field
            key={key}
            label={label}
            type={key.includes("secret") ? "password" : "text"}
            required={!hint}
            value={s3Settings[key] ?? ""}
            onValueChange={(text) => setS3Settings({ ...s3Settings, [key]: text })}
            {...(hint ? { hint } : {})}
          />
        ))
      )}
    </Form>
  );
}
