// The server's address for links that are opened on other devices. It includes a reverse proxy's sub-path, if any.

import type { JSX } from "preact";
import { get, nullOnStatus } from "./api";
import { BASE_URL } from "./base-url";
import { useQuery } from "./components/use-query";

/** Check whether a URL points to localhost or a loopback address. */
export const isLoopbackUrl = (url: string): boolean =>
  /^(localhost|.+\.localhost|127\.[\d.]+|\[::1\])$/.test(new URL(url).hostname);

/** Return the page's base URL or, if that is loopback and the server's `api_addr` is not, `api_addr`. */
export const publicOrigin = (pageOrigin: string, apiAddr = ""): string =>
  isLoopbackUrl(pageOrigin) && /^https?:\/\//.test(apiAddr) && !isLoopbackUrl(apiAddr)
    ? new URL(apiAddr).origin + new URL(apiAddr).pathname.replace(/\/+$/, "")
    : pageOrigin;

/** Fetch the public address, which is "" if none is stored, and `api_addr` if other devices cannot use that address. */
export async function fetchPublicAddress(): Promise<{ address: string; api_addr?: string }> {
  return (await nullOnStatus(get<{ address: string }>("sys/internal/ui/address"), 400, 403, 404)) ?? { address: "" };
}

/** Return the server's URL for shared links: its public address, or else the page's, unless that is loopback. */
export async function fetchPublicOrigin(): Promise<string> {
  const { address, api_addr: apiAddr } = await fetchPublicAddress();
  // A public address on loopback means a forwarded port, and `api_addr` is then an internal name.
  return address && !isLoopbackUrl(address) ? address : publicOrigin(BASE_URL, address ? "" : apiAddr);
}

/** Return the server's URL for links that are sent to other people. It is `BASE_URL` until loaded. */
export const usePublicOrigin = (): string => useQuery(fetchPublicOrigin, []).value ?? BASE_URL;

/** Renders a warning if `origin` is a loopback address, which other devices cannot open. */
export function LoopbackWarning({ origin }: { origin: string }): JSX.Element | null {
  return isLoopbackUrl(origin) ? (
    <p class="quiet">
      This address works only on this computer. To get a link for other devices, open the UI at an address that they can
      reach.
    </p>
  ) : null;
}
