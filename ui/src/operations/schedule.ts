// API calls for automated snapshot schedules.

import { create, encodePath, get, listKeys, post, remove } from "../api";
import { requireUnchanged } from "../components/unchanged";
import { SNAPSHOT_CONFIG_PATH } from "./paths";

const SNAPSHOT_STATUS_PATH = "sys/storage/raft/snapshot-auto/status";

/** A schedule's configuration and status. Timestamps are empty until they apply. */
export interface Schedule {
  name: string;
  /** In seconds. */
  interval: number;
  retain: number;
  storage_type: string;
  path_prefix: string;
  keep_latest?: boolean;
  local_mount_point?: string;
  aws_s3_bucket?: string;
  aws_s3_region?: string;
  aws_s3_endpoint?: string;
  last_good_snapshot: string;
  last_snapshot_error: string;
  last_snapshot_url: string;
  next_snapshot_start: string;
  /** The start time of the snapshot in progress. */
  snapshot_start: string;
}

export const readScheduleConfig = (name: string): Promise<Schedule> =>
  get(`${SNAPSHOT_CONFIG_PATH}/${encodePath(name)}`);

/** List the snapshot schedules, each with its status. */
export async function listSchedules(): Promise<Schedule[]> {
  const readSchedule = async (name: string): Promise<Schedule> => {
    const [config, status] = await Promise.all([
      readScheduleConfig(name),
      get<Schedule>(`${SNAPSHOT_STATUS_PATH}/${encodePath(name)}`),
    ]);
    return { ...config, ...status, name };
  };
  return Promise.all((await listKeys(SNAPSHOT_CONFIG_PATH)).map(readSchedule));
}

/** Update a schedule. `settings` uses the API's field names. */
export const writeSchedule = async (name: string, settings: Record<string, string>): Promise<void> =>
  void (await post(`${SNAPSHOT_CONFIG_PATH}/${encodePath(name)}`, settings));

/** Create a schedule whose files are named after it. Throws if the name is in use. */
export async function createSchedule(name: string, settings: Record<string, string>): Promise<void> {
  await create(`${SNAPSHOT_CONFIG_PATH}/${encodePath(name)}`, { ...settings, file_prefix: name });
}

/** Take a snapshot now, which the server does for a write without settings. */
export async function takeSnapshotNow(name: string): Promise<void> {
  await readScheduleConfig(name); // The write would take a deleted schedule for a new one that lacks its settings.
  await writeSchedule(name, {});
}

/** Delete a schedule, unless its settings are no longer those that the page shows. */
export async function deleteSchedule(shown: Schedule): Promise<void> {
  const current = readScheduleConfig(shown.name).then((config) => ({ ...shown, ...config }));
  await requireUnchanged(shown, current);
  await remove(`${SNAPSHOT_CONFIG_PATH}/${encodePath(shown.name)}`);
}
