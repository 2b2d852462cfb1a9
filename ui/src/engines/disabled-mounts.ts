// Disabled mounts that can be restored.

import { type Data, listWithInfo, nullIfDenied, post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { navigate } from "../router";
import { type MountKind, trimMountPath } from "./mounts";

export interface DisabledMount {
  id: string;
  kind: MountKind;
  path: string;
  type: string;

  disabledAt: string;

  restorableUntil: string;
}

const DELETIONS_PATH = "sys/deletions";
const RESTORE_PATH = `${DELETIONS_PATH}/id/restore`;

export const mayRestoreMounts = async (): Promise<boolean> =>
  (await fetchCapabilities(RESTORE_PATH))(RESTORE_PATH, "update", "sudo");

/** List the restorable mounts, most recently disabled first. Empty if the token may not list them. */
export async function listDisabledMounts(): Promise<DisabledMount[]> {
  const response = await nullIfDenied(listWithInfo<Data>(DELETIONS_PATH));
  return Object.entries(response?.key_info ?? {})
    .filter(([, data]) => data.restorable_until)
    .map(([id, { mount, type, removed, restorable_until }]): DisabledMount => {
      const [, auth, path = ""] = /^(auth\/)?(.*)$/.exec(String(mount)) ?? [];
      const [disabledAt, restorableUntil] = [String(removed), String(restorable_until)];
      return { id, kind: auth ? "auth" : "secret", path, type: String(type), disabledAt, restorableUntil };
    })
    .sort((a, b) => b.disabledAt.localeCompare(a.disabledAt));
}

/** Restore a disabled mount, at `path` if given, and navigate to it. */
export async function restoreMount(
  { id, kind, path: originalPath }: DisabledMount,
  path = originalPath,
): Promise<void> {
  const targetPath = `${trimMountPath(path)}/`;
  await post(`${DELETIONS_PATH}/${id}/restore`, targetPath === originalPath ? {} : { path: targetPath });
  navigate("engines", kind, targetPath);
}
