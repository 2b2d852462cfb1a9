// The ways to return a response to an application that uses this server as its OIDC provider.

/** Add parameters to a URL. Its own query stays exactly as the application wrote it (RFC 6749 section 3.1.2). */
export function withQuery(url: URL, parameters: URLSearchParams): string {
  const result = new URL(url);
  result.search = [url.search, String(parameters)].filter(Boolean).join("&");
  return result.href;
}

function postForm(url: URL, parameters: URLSearchParams): void {
  if (!["http:", "https:"].includes(url.protocol)) throw new Error("form_post requires an HTTP or HTTPS redirect URI.");
  const form = Object.assign(document.createElement("form"), { method: "post", action: url.href });
  for (const [name, value] of parameters) {
    form.append(Object.assign(document.createElement("input"), { type: "hidden", name, value }));
  }
  document.body.append(form);
  form.submit();
}

/** For each value of `response_mode`, the function that sends the browser to the redirect URI with the response. */
export const RESPONSE_MODES = new Map<string, (url: URL, parameters: URLSearchParams) => void>([
  ["query", (url, parameters) => location.replace(withQuery(url, parameters))],
  ["fragment", (url, parameters) => location.replace(new URL(`#${parameters}`, url))],
  ["form_post", postForm],
]);
