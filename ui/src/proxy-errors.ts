// Recognizes and explains responses that come from a reverse proxy instead of the server.

const RELOAD_ADVICE = "Reload this page to log in to the proxy. To keep unsaved input, open it in another tab instead.";

export const PROXY_LOGIN_MESSAGE = `A reverse proxy in front of the server requires a login. ${RELOAD_ADVICE}`;

/** Statuses that proxies return with a JSON body of their own. */
const PROXY_STATUSES = [401, 407, 502, 504];

/** Check whether an error response is the server's own. Those are JSON objects, unlike most responses of proxies. */
export function isServerError(response: Response, body: string): boolean {
  if (!body) return Boolean(response.headers.get("Content-Type")?.includes("json"));
  try {
    const value: unknown = JSON.parse(body);
    if (typeof value !== "object" || value === null) return false;
    return !PROXY_STATUSES.includes(response.status) || "errors" in value || "error" in value;
  } catch {
    return false;
  }
}

/** Explain a proxy's response with this status. Its body is not shown, because it is usually a whole HTML page. */
export function explainProxyResponse(status: number): string {
  const subject = `A reverse proxy in front of the server returned status ${status}.`;
  if (status < 300) return `A reverse proxy returned a page instead of the server's response. ${RELOAD_ADVICE}`;
  if (status === 401 || status === 407) return PROXY_LOGIN_MESSAGE;
  if (status === 403) return `${subject} It denies access, or your login there has expired. ${RELOAD_ADVICE}`;
  if (status === 404 || status === 405) return `${subject} It must forward all requests for /v1/ to the server.`;
  if (status === 413) return `${subject} The request exceeds the proxy's size limit.`;
  return status >= 500 ? `${subject} It cannot reach the server, which may be stopped or restarting.` : subject;
}
