import { get, nullOnStatus } from "../api";

/** Await a request about the whole server. Null if it is denied, or sent in a namespace, where such a path returns 400. */
export const nullIfUnavailable = <T>(request: Promise<T>): Promise<T | null> => nullOnStatus(request, 400, 403);

export const readIfAllowed = <T>(path: string): Promise<T | null> => nullIfUnavailable(get<T>(path));
