// The user's favourite secrets. Only paths are stored, in localStorage and separately for each user. The browser's
// history already contains those paths.

import { fetchUserKey } from "../login/user-key";
import { session } from "../session";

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
export async function listFavourites(): Promise<string[] | null> {
  const key = await storageKey();
  return key ? readPaths(key) : null;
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

/** Update the favourites after a secret or folder was moved. Neither path has a trailing slash. */
export const moveFavourites = (from: string, to: string): Promise<void> =>
  updateFavourites((paths) =>
    paths.map((favourite) =>
      favourite === from || favourite.startsWith(`${from}/`) ? to + favourite.slice(from.length) : favourite,
    ),
  );
