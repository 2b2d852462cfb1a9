// The API paths that the views in this directory use.

export const SNAPSHOT_PATH = "sys/storage/raft/snapshot";
export const SCHEDULED_SNAPSHOTS_PATH = "sys/storage/raft/scheduled-snapshots";
export const SCHEDULED_RESTORE_PATH = `${SCHEDULED_SNAPSHOTS_PATH}/restore`;
export const UNDO_SNAPSHOTS_PATH = "sys/storage/raft/undo-snapshots";
export const UNDO_RESTORE_PATH = `${UNDO_SNAPSHOTS_PATH}/restore`;
export const SNAPSHOT_CONFIG_PATH = "sys/storage/raft/snapshot-auto/config";
export const SEAL_PATH = "sys/seal";
export const AUDIT_DEVICES_PATH = "sys/audit";
export const AUDIT_REQUESTS_PATH = "sys/internal/audit/requests";
