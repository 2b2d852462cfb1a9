// Leads an administrator to an address at which passkeys work, and turns them on there.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { nullOnStatus, post } from "../api";
import { fetchDiscovery } from "../applications/clients-api";
import { BASE_PATH, BASE_URL } from "../base-url";
import { fetchCapabilities } from "../capabilities";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Snippet } from "../components/snippet";
import { showToast } from "../components/toast";
import { useQuery } from "../components/use-query";
import { fetchPublicAddress, isLoopbackUrl } from "../origin";
import { trustPageUrl } from "../pki/trust-instructions";
import { atLoginListener } from "../login-listener";
import { addressProblem, hasIpAddress, type PasskeyStatus } from "./availability";

export const CONFIG_PATH = "identity/passkey/config";
const EXAMPLE_NAME = "caveau.home.arpa";
const HOST_NAME = /^([a-z0-9][a-z0-9-]*\.)*[a-z][a-z0-9-]*$/;

export const mayConfigurePasskeys = async (): Promise<boolean> =>
  !atLoginListener.value && (await fetchCapabilities(CONFIG_PATH))(CONFIG_PATH, "update");

/** Fetch the origin of the OIDC issuer, by default the public address. Without an issuer, it is the page's. */
async function fetchServerOrigin(): Promise<string> {
  const discovery = await nullOnStatus(fetchDiscovery(), 400, 403, 404);
  return discovery && URL.canParse(discovery.issuer) ? new URL(discovery.issuer).origin : location.origin;
}

/** Renders what an administrator still has to do until passkeys work, also for logins to applications. */
export function PasskeySetup({ status }: { status: PasskeyStatus }): JSX.Element | null {
  const serverOrigin = useQuery(fetchServerOrigin, []).value;
  if (!serverOrigin) return null;
  const steps = (label: string, address: string): JSX.Element => (
    <p>
      <DialogButton label={label} heading="Give this server a host name">
        {() => <HostNameSteps serverOrigin={serverOrigin} suggestion={address} />}
      </DialogButton>
    </p>
  );
  if (status.enabled) {
    return status.origins.includes(serverOrigin) ? null : (
      <>
        <p>Applications send users to {serverOrigin} to log in, where passkeys do not work.</p>
        {steps("Change the server's address", status.origins[0] ?? serverOrigin)}
      </>
    );
  }
  const purpose = "Let users log in with a fingerprint, face or security key instead of a password.";
  const problem = addressProblem();
  if (problem) {
    return (
      <>
        <p>
          {purpose} {problem}
        </p>
        {steps("Set up passkeys", hasIpAddress(serverOrigin) ? location.origin : serverOrigin)}
      </>
    );
  }
  // Only the page's own origin is offered, because it is known to work in a browser.
  const turnOn = async (): Promise<void> => {
    const { address } = await fetchPublicAddress();
    const followsAddress = address && new URL(address).origin === location.origin;
    await post(CONFIG_PATH, { origins: followsAddress ? [] : [location.origin] });
    showToast("Passkeys are on. Users can add them on their account page.");
  };
  return (
    <>
      <Form action={turnOn} submitLabel="Turn on passkeys" secondary>
        <p>
          {purpose} Passkeys will belong to <strong>{location.hostname}</strong>, and will not work at another name.
          {isLoopbackUrl(location.origin) ? " Other devices cannot open this address." : ""}
        </p>
      </Form>
      {isLoopbackUrl(location.origin) && serverOrigin !== location.origin
        ? steps("Use another host name", serverOrigin)
        : null}
    </>
  );
}

/** Lists the steps outside the web UI that make the server reachable at a host name, with a trusted certificate. */
function HostNameSteps({ serverOrigin, suggestion }: { serverOrigin: string; suggestion: string }): JSX.Element {
  const [input, setInput] = useState(hasIpAddress(suggestion) ? EXAMPLE_NAME : new URL(suggestion).hostname);
  const name = input.trim().toLowerCase();
  const server = new URL(serverOrigin);
  const ipAddress = [location.origin, serverOrigin].find((url) => hasIpAddress(url) && !isLoopbackUrl(url));
  const address = `https://${name}${server.port ? `:${server.port}` : ""}${BASE_PATH}`;
  return (
    <>
      <Field
        label="Host name"
        hint="Names that end in .home.arpa or .internal are reserved for private networks."
        value={input}
        onValueChange={setInput}
      />
      {HOST_NAME.test(name) ? (
        <ol>
          <li>
            In the DNS settings of your router or Pi-hole, point <strong>{name}</strong> to{" "}
            {ipAddress ? new URL(ipAddress).hostname : "the server's IP address"}. If you cannot, install{" "}
            <code>avahi-daemon</code> on the server, and enter its machine name followed by <code>.local</code> above.
          </li>
          {server.protocol === "https:" && server.hostname === name ? null : (
            <li>
              On the server, run this command. It adds the name to the server's certificate, and makes it the address
              for applications.
              <Snippet label="Command" text={`sudo caveau setup -new-name=${name}`}>
                If you ran the setup without <code>sudo</code>, omit it. If you wrote the configuration yourself, set{" "}
                <code>sys/config/address</code> and a TLS certificate for this name instead.
              </Snippet>
            </li>
          )}
          <li>
            If your browser warns about the server's certificate,{" "}
            <a href={trustPageUrl(BASE_URL, "pki/listener")} target="_blank" rel="noreferrer">
              trust the server's CA
            </a>
            . Every device needs this, because browsers do not allow passkeys after a warning.
          </li>
          <li>
            Log in at <a href={`${address}/ui/#/account`}>{address}</a>, and continue under <strong>Passkeys</strong>.
          </li>
        </ol>
      ) : (
        <p>Enter a name such as {EXAMPLE_NAME}, without a port.</p>
      )}
    </>
  );
}
