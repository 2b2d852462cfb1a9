import { bytesToHex, randomBytes } from "@noble/hashes/utils.js";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api";
import { BASE_PATH, BASE_URL } from "../base-url";
import { Card } from "../components/card";
import { Collapsible } from "../components/collapsible";
import { ConfirmButton } from "../components/confirm-button";
import { DescriptionList } from "../components/description-list";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { MaskedValue } from "../components/masked-value";
import { QueryResult } from "../components/query-result";
import { Snippet } from "../components/snippet";
import { useQuery } from "../components/use-query";
import { CA_FILE, useServerAccess } from "../guides/server-access";
import { isLoopbackUrl } from "../origin";
import { verbatim } from "../translation";
import { type Client, type Discovery, fetchDiscovery, PROVIDER_PATH, testLogin } from "./clients-api";
import { detectPreset, OAUTH2_PROXY, SCOPES } from "./presets";
import { ProxySnippets } from "./proxy-snippets";

const COOKIE_SECRET_BYTES = 16; // 32 hex digits, which oauth2-proxy accepts as an AES key
const DEFAULT_UPSTREAM = "http://127.0.0.1:8080/";

/** Shows how to configure the application of an OIDC client, and lets the user test a login. */
export function Instructions({ name, client }: { name: string; client: Client }): JSX.Element {
  const query = useQuery(fetchDiscovery, []);
  const address = client.protected_address;
  return (
    <>
      <Card title={address ? "Configure the reverse proxy" : "Configure the application"}>
        <QueryResult query={query}>
          {(discovery) => (
            <>
              <IssuerNotice issuer={discovery.issuer} />
              {address ? (
                <ProxySnippets name={name} address={address} />
              ) : (
                <Configuration client={client} discovery={discovery} />
              )}
            </>
          )}
        </QueryResult>
      </Card>
      {client.client_secret ? <LoginTest client={client} /> : null}
    </>
  );
}

/** Warns if applications would send their users to a different address than the one in this browser. */
function IssuerNotice({ issuer }: { issuer: string }): JSX.Element | null {
  const address = issuer.split("/v1/")[0] ?? "";
  if (address.replace(/^(https:.*):443$/, "$1") === BASE_URL) return null;
  const canChange = !BASE_PATH && !isLoopbackUrl(BASE_URL); // an explicit issuer cannot have a path
  return (
    <>
      <p>
        Applications will connect to Caveau at <code>{address}</code>, and will send their users there to log in. You
        are using <code>{BASE_URL}</code> instead.{" "}
        {canChange ? null : (
          <>
            To change the address for applications, set <code>sys/config/address</code>.
          </>
        )}
      </p>
      {canChange ? (
        <ConfirmButton
          label="Use my address"
          question={`Change the issuer's address to ${BASE_URL}? You must then update all applications that already log in through Caveau.`}
          action={() => post(PROVIDER_PATH, { issuer: BASE_URL })}
        />
      ) : null}
    </>
  );
}

/** Shows the preset's configuration if the client has one, and the individual settings. */
function Configuration({ client, discovery }: { client: Client; discovery: Discovery }): JSX.Element {
  const { preset, address } = detectPreset(client.redirect_uris);
  const [{ caCertificate }, serverOptions] = useServerAccess();
  const [upstream, setUpstream] = useState("");
  const [cookieSecret] = useState(() => bytesToHex(randomBytes(COOKIE_SECRET_BYTES)));
  const { client_id: clientId, client_secret: clientSecret = "" } = client;
  const configurations =
    clientSecret && client.standard_scopes
      ? preset.configure?.({
          address,
          clientId,
          clientSecret,
          issuer: discovery.issuer,
          authorizationEndpoint: discovery.authorization_endpoint,
          caFile: caCertificate && CA_FILE,
          upstream: upstream.trim() || DEFAULT_UPSTREAM,
          cookieSecret,
        })
      : undefined;
  const copyable = (label: string, value: string): [string, JSX.Element] => [
    label,
    <MaskedValue label={label} value={value} alwaysVisible={value !== clientSecret} />,
  ];
  const settings = (
    <DescriptionList
      items={[
        copyable("Issuer URL", discovery.issuer),
        copyable("Client ID", clientId),
        ...(clientSecret ? [copyable("Client secret", clientSecret)] : []),
        ...(client.standard_scopes ? [copyable("Scopes", SCOPES)] : []),
        ["Redirect URIs", client.redirect_uris.join(", ") || "none"],
        copyable("Authorization endpoint", discovery.authorization_endpoint),
        copyable("Token endpoint", discovery.token_endpoint),
        copyable("Userinfo endpoint", discovery.userinfo_endpoint),
        copyable("Logout endpoint", discovery.end_session_endpoint),
      ]}
    />
  );
  return (
    <>
      {serverOptions}
      {caCertificate ? (
        <Snippet label={CA_FILE} fileName={CA_FILE} text={caCertificate} hideText>
          The application must trust this CA certificate. If the configuration below names the file, save it there.
          Otherwise, add it to the trust store of the application's host or container.
        </Snippet>
      ) : null}
      {configurations && preset === OAUTH2_PROXY ? (
        <Field
          label="Upstream"
          hint="The URL of the service that oauth2-proxy protects."
          placeholder={DEFAULT_UPSTREAM}
          value={upstream}
          onValueChange={setUpstream}
        />
      ) : null}
      {configurations?.map(({ note, ...snippet }) => (
        <Snippet key={snippet.label} {...snippet} secrets={[clientSecret, cookieSecret]}>
          {note}
        </Snippet>
      )) ?? <p>{preset.instructions}</p>}
      {configurations ? <Collapsible label="Individual settings">{settings}</Collapsible> : settings}
    </>
  );
}

/** Logs in to the client as the current user, and shows what the application would receive. */
function LoginTest({ client }: { client: Client }): JSX.Element {
  const [claims, setClaims] = useState<Record<string, unknown> | null>(null);
  const { address } = detectPreset(client.redirect_uris);
  const show = (claim: string): string => verbatim([claims?.[claim] ?? []].flat().join(", ")) || "none";
  const test = async (): Promise<void> => {
    setClaims(null);
    setClaims(await testLogin(client));
  };
  return (
    <Card title="Test the login">
      <Form action={test} submitLabel="Test with my account" secondary />
      {claims ? (
        <div role="status">
          <p>Caveau accepted the login. The application receives these claims:</p>
          <DescriptionList
            items={[
              ["Username", show("preferred_username")],
              ["Name", show("name")],
              ["Email address", show("email")],
              ["Groups", show("groups")],
            ]}
          />
        </div>
      ) : null}
      {address ? (
        <p>
          After you have configured the application,{" "}
          <a href={address} target="_blank" rel="noreferrer">
            open it
          </a>{" "}
          and log in with Caveau. Logging out of the application may leave you logged in to Caveau, and the other way
          around, so log out of both on a shared device.
        </p>
      ) : null}
    </Card>
  );
}
