// The secrets engines and auth methods that the token can access.

import { encodePath, get } from "../api";

export type MountKind = "secret" | "auth";

/** `path` ends in a slash. */
export interface Mount {
  path: string;
  type: string;
  description: string;
  accessor: string;
  options: { version?: string } | null;
  /** How long the mount and its deleted secrets stay restorable, in seconds. Only `fetchMountForPath` returns it. */
  keep_deleted_for?: number;
}

/** List the secrets engines or auth methods that the token can access, optionally only those of one type. */
export async function listMounts(kind: MountKind, type?: string): Promise<Mount[]> {
  const response = await get<Record<MountKind, Record<string, Omit<Mount, "path">>>>("sys/internal/ui/mounts");
  const mounts = Object.entries(response[kind]).map(([path, info]) => ({ ...info, path }));
  return mounts.filter((info) => !type || info.type === type);
}

/** Fetch the mount that contains a path. */
export const fetchMountForPath = (path: string): Promise<Mount> =>
  get<Mount>(`sys/internal/ui/mounts/${encodePath(path)}`);

/** Return the API path that manages a mount: `sys/mounts/PATH` or `sys/auth/PATH`. */
export const sysMountPath = (kind: MountKind, path: string): string =>
  `sys/${kind === "auth" ? "auth" : "mounts"}/${path.replace(/\/$/, "")}`;

/** Remove the spaces and slashes around a mount path that a user has typed. */
export const trimMountPath = (path: string): string => path.replace(/^[\s/]+|[\s/]+$/g, "");
