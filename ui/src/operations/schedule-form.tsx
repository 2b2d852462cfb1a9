import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { PATH_NAME_FIELD } from "../components/name-field";
import { Select } from "../components/select";
import { useDraft } from "../components/use-draft";
import { formatDuration } from "../format";
import { createSchedule, readScheduleConfig, type Schedule, writeSchedule } from "./schedule";

const INTERVALS: Record<number, string> = {
  3600: "every hour",
  21_600: "every 6 hours",
  86_400: "every day",
  604_800: "every week",
};

const STORAGE_TYPES = [
  ["local", "Directory on the server"],
  ["aws-s3", "S3 bucket"],
] as const;

const NEW_SCHEDULE = { interval: 86_400, retain: 14, keep_latest: true, storage_type: "local" };

/** The server never returns the credentials, and keeps every setting that a request omits. */
const toFields = (schedule: Partial<Schedule>) => ({
  interval: String(schedule.interval),
  retain: String(schedule.retain),
  keep_latest: String(schedule.keep_latest ?? false),
  storage_type: schedule.storage_type ?? "",
  path_prefix: schedule.path_prefix ?? "",
  local_mount_point: schedule.local_mount_point ?? "",
  aws_s3_bucket: schedule.aws_s3_bucket ?? "",
  aws_s3_region: schedule.aws_s3_region ?? "",
  aws_s3_endpoint: schedule.aws_s3_endpoint ?? "",
  aws_access_key_id: "",
  aws_secret_access_key: "",
});

type Fields = ReturnType<typeof toFields>;

/** Return the API name, label and hint of each S3 setting. Those with a hint are optional. */
const s3Fields = (credentialHint?: string): [keyof Fields, string, string?][] => [
  ["aws_s3_bucket", "Bucket"],
  ["aws_s3_region", "Region"],
  ["aws_s3_endpoint", "Endpoint", "Host and port. Leave empty for AWS."],
  ["aws_access_key_id", "Access key", credentialHint],
  ["aws_secret_access_key", "Secret key", credentialHint],
];

interface Props {
  /** The schedule to edit. Omit it to create one. */
  schedule?: Schedule;
  suggestedName?: string;
  /** A directory that the server is known to use. The browser cannot tell where else the server may write. */
  suggestedDirectory?: string;
  onClose: () => void;
}

/** Renders the form that creates or edits a snapshot schedule for a local directory or an S3 bucket. */
export function ScheduleForm({ schedule, suggestedName = "", suggestedDirectory, onClose }: Props): JSX.Element {
  const [name, setName] = useState(suggestedName);
  // The type never changes, and keeps the request from being empty, which would take a snapshot.
  const update = (changes: Record<string, string>): Promise<void> =>
    writeSchedule(schedule?.name ?? "", { ...changes, storage_type: schedule?.storage_type ?? "" });
  const draft = useDraft(toFields(schedule ?? { ...NEW_SCHEDULE, path_prefix: suggestedDirectory }), {
    read: async () => toFields(await readScheduleConfig(schedule?.name ?? "")),
    write: update,
  });
  const isLocal = draft.values.storage_type === "local";
  const create = (): Promise<void> => {
    const otherType = isLocal ? /^aws_/ : /^(path_prefix|local_)/;
    // An empty local_mount_point would count as the owner's decision against one.
    const settings = Object.entries(draft.values).filter(([key, text]) => text && !otherType.test(key));
    return createSchedule(name.trim(), { ...Object.fromEntries(settings), aws_s3_force_path_style: String(!isLocal) });
  };
  const save = async (): Promise<void> => {
    if (!schedule) await create();
    else if (draft.isDirty) await draft.save();
    else await update({}); // repeats a snapshot that has failed
    onClose();
  };
  const intervals = {
    ...(schedule && { [schedule.interval]: `every ${formatDuration(schedule.interval)}` }),
    ...INTERVALS,
  };
  return (
    <Form action={save} submitLabel={schedule ? "Save" : "Create"} onCancel={onClose}>
      {schedule ? null : <Field label="Name" {...PATH_NAME_FIELD} value={name} onValueChange={setName} />}
      <Select label="Frequency" options={Object.entries(intervals)} {...draft.bind("interval")} />
      <Field
        label="Snapshots to keep"
        type="number"
        min={0}
        required
        {...draft.bind("retain")}
        hint="When this number is exceeded, the oldest snapshot is deleted. Enter 0 to keep all."
      />
      <Checkbox
        label="Also save a snapshot soon after each change"
        checked={draft.values.keep_latest === "true"}
        onChange={(checked) => draft.set("keep_latest", String(checked))}
      />
      {schedule ? null : <Select label="Destination" options={STORAGE_TYPES} {...draft.bind("storage_type")} />}
      {isLocal ? (
        <>
          <Field
            label="Directory"
            required
            {...draft.bind("path_prefix")}
            hint="A directory on the server that Caveau can write to. Copy it to another machine regularly. Otherwise, a disk failure destroys the snapshots too."
          />
          <Field
            label="Mount point"
            {...draft.bind("local_mount_point")}
            hint="For a removable disk or a network share, such as /mnt/backup. Snapshots fail while it is not mounted."
          />
        </>
      ) : (
        s3Fields(schedule && "Leave empty to keep the saved key.").map(([key, label, hint]) => (
          <Field
            key={key}
            label={label}
            type={key.includes("secret") ? "password" : "text"}
            required={!hint}
            {...draft.bind(key)}
            {...(hint ? { hint } : {})}
          />
        ))
      )}
    </Form>
  );
}
