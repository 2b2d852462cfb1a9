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
  ["local", "a folder of the server"],
  ["aws-s3", "a bucket (S3)"],
] as const;

/** The API name, label and hint of each S3 setting. Those with a hint are optional. */
const S3_FIELDS: [string, string, string?][] = [
  ["aws_s3_bucket", "Bucket"],
  ["aws_s3_region", "Region"],
  ["aws_s3_endpoint", "Server", "Host and port, if it is not AWS."],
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
      <Select label="How often" value={interval} options={INTERVALS} onValueChange={setInterval} />
      <Field
        label="How many to keep"
        type="number"
        min={1}
        required
        value={retain}
        onValueChange={setRetain}
        hint="The oldest is deleted when there are more."
      />
      <Select label="Where" value={storageType} options={STORAGE_TYPES} onValueChange={setStorageType} />
      {storageType === "local" ? (
        <Field
          label="Folder"
          required
          value={directory}
          onValueChange={setDirectory}
          hint="Copy it to another machine regularly, because a broken disk takes the snapshots with it."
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
