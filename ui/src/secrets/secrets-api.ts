import {
  ApiError,
  apiRequest,
  type ApiResponse,
  ApprovalRequiredError,
  create,
  type Data,
  get,
  hasStatus,
  nullIfMissing,
  nullOnStatus,
  post,
  remove,
} from "../api";
import { fetchCapabilities } from "../capabilities";
import { isSameValue } from "../components/same-value";
import { WRAP_PATH } from "../share/one-time-link";
import { verbatim } from "../translation";
import type { KvMount } from "./kv";

/**
 * Decide whether Delete removes a secret with all its versions. That needs the capability, and either a mount that
 * retains deleted secrets or an already deleted latest version. Otherwise only the latest version is soft-deleted.
 */
export const shouldDeleteAllVersions = (
  kv: KvMount,
  may: Pick<StoredSecret["may"], "deleteMetadata">,
  hasData: boolean,
): boolean => may.deleteMetadata && (kv.retentionSeconds > 0 || !hasData);

export const deleteAllVersions = (kv: KvMount, name: string): Promise<unknown> =>
  remove(kv.encodedApiPath("metadata", name));
export const deleteLatestVersion = (kv: KvMount, name: string): Promise<unknown> =>
  remove(kv.encodedApiPath("data", name));
export const restoreDeletedSecret = (kv: KvMount, name: string): Promise<unknown> =>
  post(kv.encodedApiPath("restore", name));

// Reads and writes KV secrets.

export interface Version {
  created_time: string;
  deletion_time: string;
  destroyed: boolean;
  /** Null for a version that is older than this field, or that the server has written. */
  created_by?: { actor: string } | null;
}

/** Check whether a version is destroyed, or has a deletion time that has passed. */
export const isDeleted = (version?: Version): boolean =>
  Boolean(version?.destroyed || (version?.deletion_time && new Date(version.deletion_time) < new Date()));

export interface Metadata {
  current_version: number;
  versions: Record<string, Version>;
  custom_metadata: Record<string, string> | null;
}

export interface StoredSecret {
  /** Null if the secret does not exist or this version is deleted. */
  data: Data | null;
  /** The version of the data; 0 if there is none. */
  version: number;
  latestVersion: number;
  versions: Record<string, Version>;
  notes: Record<string, string>;
  /** Whether the token can write but not read the secret, in which case its existence is unknown. */
  writeOnly: boolean;
  /** Whether the data has a number that JavaScript would round. */
  hasLossyNumbers: boolean;
  /** For a deleted secret, when its retention ends. Empty if it is not restorable or that is unknown. */
  restorableUntil: string;
  /**
   * The token's capabilities. `write` is `create` for a new secret and `replace` for an existing one. `delete` covers
   * any version, and `deleteNewest` the latest or a KV v1 secret. `deleteMetadata` removes all versions, which
   * `restore` undoes. `editMetadata` covers custom metadata.
   */
  may: Record<
    | "write"
    | "create"
    | "replace"
    | "delete"
    | "deleteNewest"
    | "undelete"
    | "destroy"
    | "deleteMetadata"
    | "restore"
    | "editMetadata"
    | "share",
    boolean
  >;
}

/** Read a secret's data, preserving the precision of its numbers. `version` 0 means the latest. */
export const readSecretData = (kv: KvMount, name: string, version: number): Promise<ApiResponse> =>
  apiRequest("GET", kv.encodedApiPath("data", name) + (version ? `?version=${version}` : ""), undefined, {
    exact: true,
  });

/**
 * Read a secret with its metadata and the token's capabilities on it. `version` 0 means the latest. A missing, deleted
 * or write-only secret is returned with null `data` instead of throwing.
 */
export async function readSecret(kv: KvMount, name: string, version: number): Promise<StoredSecret> {
  const path = (kind: string): string => kv.apiPath(kind, name);
  const kinds = ["data", "delete", "undelete", "destroy", "metadata", "restore", "deleted"];
  const can = await fetchCapabilities(...new Set(kinds.map(path)), WRAP_PATH);
  const secret: StoredSecret = {
    data: null,
    version: 0,
    latestVersion: 0,
    versions: {},
    notes: {},
    writeOnly: false,
    hasLossyNumbers: false,
    restorableUntil: "",
    may: {
      write: can(path("data"), "create"),
      create: can(path("data"), "create"),
      replace: can(path("data"), "update"),
      delete: kv.versioned && can(path("delete"), "update"),
      deleteNewest: can(path("data"), "delete"),
      undelete: kv.versioned && can(path("undelete"), "update"),
      destroy: kv.versioned && can(path("destroy"), "update"),
      deleteMetadata: kv.versioned && can(path("metadata"), "delete"),
      editMetadata: kv.versioned && can(path("metadata"), "read", "update"),
      restore: kv.versioned && can(path("restore"), "update") && can(path("data"), "create"),
      share: can(WRAP_PATH, "update"),
    },
  };
  if (kv.versioned) {
    const secretMetadata = await nullOnStatus(get<Metadata>(kv.encodedApiPath("metadata", name)), 403, 404);
    if (secretMetadata) {
      const { current_version: latestVersion, versions, custom_metadata: notes } = secretMetadata;
      Object.assign(secret, { latestVersion, version: version || latestVersion, versions, notes: notes ?? {} });
      secret.may.write = secret.may.replace;
    }
  }
  try {
    const response = await readSecretData(kv, name, version);
    secret.may.write = secret.may.replace;
    secret.hasLossyNumbers = response.hasLossyNumbers;
    if (!kv.versioned) return { ...secret, data: response.data, version: 1, latestVersion: 1 };
    const { data, metadata } = response.data as { data: Data; metadata: { version: number } };
    return {
      ...secret,
      data,
      version: metadata.version,
      latestVersion: Math.max(secret.latestVersion, metadata.version),
    };
  } catch (error) {
    const mayWrite = secret.may.write || secret.may.replace;
    if (hasStatus(error, 403) && mayWrite && !can(path("data"), "read")) return { ...secret, writeOnly: true };
    if (!(error instanceof ApiError) || !hasStatus(error, 404)) throw error;
    // The 404 for a deleted version includes its metadata, even if the token cannot read the metadata path.
    const deletedVersion = (error.data.metadata as { version: number } | undefined)?.version ?? 0;
    if (deletedVersion) secret.may.write = secret.may.replace;
    if (!deletedVersion && kv.retentionSeconds && can(path("deleted"), "read")) {
      const deletedSecret = await nullOnStatus(
        get<{ restorable_until: string }>(kv.encodedApiPath("deleted", name)),
        403,
        404,
      );
      secret.restorableUntil = deletedSecret?.restorable_until ?? "";
    }
    return {
      ...secret,
      version: secret.version || deletedVersion,
      latestVersion: Math.max(secret.latestVersion, deletedVersion),
    };
  }
}

export const CHANGED_MESSAGE = "This secret has just been changed or deleted, so nothing was done. Review it first.";

/** A secret as the user has seen it. */
export type SeenSecret = Pick<StoredSecret, "data" | "latestVersion" | "versions">;

/**
 * Check whether a secret was written, moved or removed since it was read. A version number cannot tell, because a new
 * secret of the same name starts at 1 again. In KV v2, this needs only the metadata, because a read of the values may
 * require another approval. Without permission to read the metadata, the result is false.
 */
export async function hasChanged(kv: KvMount, name: string, seen: SeenSecret): Promise<boolean> {
  if (!kv.versioned) return !isSameValue((await nullIfMissing(readSecretData(kv, name, 0)))?.data, seen.data);
  const created = seen.versions[seen.latestVersion]?.created_time;
  if (!created) return false;
  try {
    const { current_version: version, versions } = await get<Metadata>(kv.encodedApiPath("metadata", name));
    return version !== seen.latestVersion || versions[version]?.created_time !== created;
  } catch (error) {
    if (hasStatus(error, 403, 404)) return hasStatus(error, 404);
    throw error;
  }
}

/**
 * Throw unless the secret at a path, or the one that was deleted last there, is the one that the user has seen. An undo
 * names only the path. Without permission to read the metadata, this checks nothing.
 */
export async function requireSameSecret(
  kv: KvMount,
  section: "metadata" | "deleted",
  name: string,
  seen: SeenSecret,
): Promise<void> {
  const created = seen.versions[seen.latestVersion]?.created_time;
  if (!created) return;
  try {
    const { versions } = await get<Metadata>(kv.encodedApiPath(section, name));
    if (versions[seen.latestVersion]?.created_time === created) return;
  } catch (error) {
    if (hasStatus(error, 403)) return;
    if (!hasStatus(error, 404)) throw error;
  }
  throw new Error(CHANGED_MESSAGE);
}

/** Write a secret unless it exists, even with a deleted latest version. Returns whether it was written. */
export async function createSecret(kv: KvMount, name: string, data: Data): Promise<boolean> {
  const path = kv.encodedApiPath("data", name);
  try {
    await (kv.versioned ? post(path, { data, options: { cas: 0 } }) : create(path, data));
    return true;
  } catch (error) {
    if (hasStatus(error, 412) || (hasStatus(error, 400) && /did not match/.test((error as Error).message)))
      return false;
    throw error;
  }
}

/**
 * Write a secret that the token cannot read. Unless `replace` is set or the token can only update, this throws rather
 * than overwrite a secret. Returns null, as `writeSecret` does on success.
 */
export async function writeSecretWithoutReading(
  kv: KvMount,
  name: string,
  data: Data,
  replace: boolean,
  may: StoredSecret["may"],
): Promise<null> {
  const title = name.split("/").pop() ?? "";
  if (!may.create) {
    await post(kv.encodedApiPath("data", name), kv.versioned ? { data } : data).catch((error) => {
      throw hasStatus(error, 403)
        ? new Error(
            `There is no secret named ${verbatim(title)}, and you only have permission to overwrite existing secrets. Check the name.`,
          )
        : error;
    });
    return null;
  }
  if (replace) {
    await post(kv.encodedApiPath("data", name), kv.versioned ? { data } : data);
  } else if (!(await createSecret(kv, name, data))) {
    throw new Error(
      `A secret named ${verbatim(title)} already exists. Select the option to overwrite it, or choose a different name.`,
    );
  }
  return null;
}

/** Write a secret if it is unchanged since `base`. Returns null on success, or the current secret on a conflict. */
export async function writeSecret(
  kv: KvMount,
  name: string,
  data: Data,
  base: SeenSecret,
): Promise<StoredSecret | null> {
  if (base.latestVersion && (await hasChanged(kv, name, base))) return readSecret(kv, name, 0);
  if (!kv.versioned) {
    if (!base.data) return (await createSecret(kv, name, data)) ? null : readSecret(kv, name, 0);
    await post(kv.encodedApiPath("data", name), data);
    return null;
  }
  try {
    await post(kv.encodedApiPath("data", name), { data, options: { cas: base.latestVersion } });
    return null;
  } catch (error) {
    if (error instanceof ApprovalRequiredError) throw error;
    const current = await readSecret(kv, name, 0).catch(() => null);
    if (!current || current.latestVersion === base.latestVersion) throw error;
    return current;
  }
}
