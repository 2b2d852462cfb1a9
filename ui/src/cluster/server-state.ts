import { get, nullOnStatus } from "../api";

/** Read a path about the whole server. Null if the user may not read it, or is in a namespace, which lacks the path. */
export const readIfAllowed = <T>(path: string): Promise<T | null> => nullOnStatus(get<T>(path), 403, 404);
