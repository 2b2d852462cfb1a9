// The address of the server as the browser sees it. A reverse proxy may serve it under a sub-path, such as /caveau.

const scriptUrl = new URL(import.meta.url);

/**
 * The sub-path without a trailing slash, or "" if there is none. It is derived from the script's URL, which is always
 * `<sub-path>/ui/<file>`. The page's own URL would be ambiguous, because its route may contain `/ui/` again.
 */
export const BASE_PATH = /^(.*)\/ui\/[^/]+$/.exec(scriptUrl.pathname)?.[1] ?? "";

/** The server's URL including the sub-path, without a trailing slash. Append `/v1/` or `/ui/` to it. */
export const BASE_URL = (scriptUrl.protocol === "file:" ? "" : scriptUrl.origin) + BASE_PATH; // file: in unit tests

/** Return the path of the current page as the server sees it, which starts with `/ui/`. */
export const currentPagePath = (): string => location.pathname.slice(BASE_PATH.length);
