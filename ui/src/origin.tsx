// The origin to use in links that are opened on other devices.

import type { JSX } from "preact";
import { apiRequest, nullOnClientError } from "./api";
import { useQuery } from "./components/use-query";

/** Check whether a URL points to localhost or a loopback address. */
export const isLoopbackUrl = (url: string): boolean =>
  /^(localhost|.+\.localhost|127\.[\d.]+|\[::1\])$/.test(new URL(url).hostname);

/** Return the page's origin or, if that is loopback and the server's `api_addr` is not, the origin of `api_addr`. */
export const publicOrigin = (pageOrigin: string, apiAddr = ""): string =>
  isLoopbackUrl(pageOrigin) && /^https?:\/\//.test(apiAddr) && !isLoopbackUrl(apiAddr)
    ? new URL(apiAddr).origin
    : pageOrigin;

/** Return the origin for shared links. The server's `api_addr` is fetched only if the page is on loopback. */
async function fetchPublicOrigin(): Promise<string> {
  const pageOrigin = location.origin;
  if (!isLoopbackUrl(pageOrigin)) return pageOrigin;
  const options = { namespace: "" };
  const response = await nullOnClientError(
    apiRequest<{ api_addr?: string }>("GET", "sys/config/state/sanitized", undefined, options),
  );
  return publicOrigin(pageOrigin, response?.data.api_addr);
}

/** Return the origin for links that are sent to other people. It is the page's origin until loaded. */
export const usePublicOrigin = (): string => useQuery(fetchPublicOrigin, []).value ?? location.origin;

/** Renders a warning if `origin` is a loopback address, which other devices cannot open. */
export function LoopbackWarning({ origin }: { origin: string }): JSX.Element | null {
  return isLoopbackUrl(origin) ? (
    <p class="quiet">
      This address works only on this computer. To get a link for other devices, open the UI at an address that they can
      reach.
    </p>
  ) : null;
}
