// The API paths that the views in this directory use.

export const SNAPSHOT_PATH = "sys/storage/raft/snapshot";
export const SNAPSHOT_CONFIG_PATH = "sys/storage/raft/snapshot-auto/config";
export const SEAL_PATH = "sys/seal";
export const AUDIT_DEVICES_PATH = "sys/audit";
export const AUDIT_REQUESTS_PATH = "sys/internal/audit/requests";
