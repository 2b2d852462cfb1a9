// A login listener serves only logins and the user's own account, so the UI offers nothing else there.

import type { JSX } from "preact";
import { Brand } from "./components/brand";
import { PageTitle } from "./components/page-title";
import { usePolling } from "./components/use-query";

const POLL_INTERVAL_SECONDS = 10;

/** Whether the UI was loaded through a login listener. `App` sets it before it renders a page. */
export const atLoginListener = { value: false };

/** Renders the replacement for a page that a login listener does not serve. */
export function OnlyAtHome(): JSX.Element {
  return (
    <>
      <PageTitle text="Not available from here" />
      <p>
        From this network, you can only open your applications and manage your account. For everything else, connect to
        the server's home network or its VPN, and reload this page.
      </p>
    </>
  );
}

/** Renders the replacement for the pages that initialize and unseal the server. */
export function WaitingForServer({ reload }: { reload: () => void }): JSX.Element {
  usePolling(reload, POLL_INTERVAL_SECONDS);
  return (
    <main class="narrow">
      <Brand />
      <PageTitle text="You cannot log in right now" />
      <p>An administrator must unseal the server from its home network. This page then continues automatically.</p>
    </main>
  );
}
