// The user's favourite secrets. Only paths are stored, in localStorage and separately for each user. The browser's
// history already contains those paths.

import { get, hasStatus, listKeys } from "../api";
import { fetchCapabilities } from "../capabilities";
import { fetchUserKey } from "../login/user-key";
import { session } from "../session";
import { folderOf } from "./accessible-paths";
import { type KvMount, listKvMounts, toKvMount } from "./kv";
import { isDeleted, type Metadata } from "./secrets-api";

const KEY_PREFIX = "caveau-favourites";

let cached = { token: "", key: Promise.resolve("") };

/** Return the localStorage key for the current user, or "" if the user cannot be identified. */
function storageKey(): Promise<string> {
  const { token } = session;
  if (cached.token !== token)
    cached = { token, key: fetchUserKey().then((userKey) => userKey && `${KEY_PREFIX} ${userKey}`) };
  return cached.key;
}

const readPaths = (key: string): string[] => JSON.parse(localStorage.getItem(key) ?? "[]") as string[];

/** Return the favourites' paths, including their mounts. Null if the user cannot be identified. */
export async function listStoredFavourites(): Promise<string[] | null> {
  const key = await storageKey();
  return key ? readPaths(key) : null;
}

/** Check whether a secret is known to be deleted, without reading its values, which the audit log would record. */
async function isGone(kv: KvMount, name: string): Promise<boolean> {
  try {
    const folder = folderOf(name);
    if (!kv.versioned)
      return !(await listKeys(kv.encodedApiPath("metadata", folder))).includes(name.slice(folder.length));
    const { versions, current_version: latest } = await get<Metadata>(kv.encodedApiPath("metadata", name));
    return isDeleted(versions[latest]);
  } catch (error) {
    if (hasStatus(error, 403, 404)) return hasStatus(error, 404);
    throw error;
  }
}

/** Return the favourites that exist and that the user may read. The others stay stored, and return with the secret. */
export async function listFavourites(): Promise<string[] | null> {
  const paths = await listStoredFavourites();
  if (!paths?.length) return paths;
  const kvs = (await listKvMounts()).map(toKvMount);
  const secrets = paths.flatMap((path) =>
    kvs.filter((kv) => path.startsWith(kv.path)).map((kv) => ({ kv, path, name: path.slice(kv.path.length) })),
  );
  const may = await fetchCapabilities(...secrets.map(({ kv, name }) => kv.apiPath("data", name)));
  const isUsable = await Promise.all(
    secrets.map(async ({ kv, name }) => may(kv.apiPath("data", name), "read") && !(await isGone(kv, name))),
  );
  return secrets.filter((_, index) => isUsable[index]).map(({ path }) => path);
}

async function updateFavourites(edit: (paths: string[]) => string[]): Promise<void> {
  const key = await storageKey();
  if (!key) return;
  const paths = [...new Set(edit(readPaths(key)))];
  if (paths.length) localStorage.setItem(key, JSON.stringify(paths));
  else localStorage.removeItem(key);
}

export const setFavourite = (path: string, isFavourite: boolean): Promise<void> =>
  updateFavourites((paths) => [...paths.filter((favourite) => favourite !== path), ...(isFavourite ? [path] : [])]);

/** Update the favourites after a secret or folder was moved. A folder's paths end in a slash. */
export const moveFavourites = (from: string, to: string): Promise<void> =>
  updateFavourites((paths) =>
    paths.map((favourite) =>
      (from.endsWith("/") ? favourite.startsWith(from) : favourite === from)
        ? to + favourite.slice(from.length)
        : favourite,
    ),
  );
