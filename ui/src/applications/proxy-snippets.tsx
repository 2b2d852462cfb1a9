import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { Select } from "../components/select";
import { Snippet } from "../components/snippet";
import { useQuery } from "../components/use-query";
import { CA_FILE, fetchServerCa } from "../guides/server-access";
import { clientPath } from "./clients-api";

const PROXIES = {
  caddy: { title: "Caddy", label: "Caddyfile", note: "Add this to your Caddyfile, and reload Caddy." },
  traefik: {
    title: "Traefik",
    label: "Traefik configuration",
    note: "Save this as a .yml file in the directory of Traefik's file provider. It needs Traefik 3.6. Remove any other router for this host.",
  },
  nginx: {
    title: "nginx",
    label: "nginx configuration",
    note: "Put this in the HTTPS server block for the application's host, in place of its locations, and reload nginx.",
  },
};
type Proxy = keyof typeof PROXIES;
const CA_PATH = `/etc/ssl/${CA_FILE}`;

/** Shows the configuration with which a reverse proxy protects the application of the client `name`. */
export function ProxySnippets({ name, address }: { name: string; address: string }): JSX.Element {
  const isWildcard = address.includes("*");
  const [proxy, setProxy] = useState<Proxy>("caddy");
  const [settings, setSettings] = useState("");
  const query = useQuery(async () => {
    const serverCa = await fetchServerCa();
    const parameters = new URLSearchParams(settings);
    if (serverCa) parameters.set("ca_file", CA_PATH);
    const snippets = await get<Record<Proxy | "server_address", string>>(`${clientPath(name)}/proxy?${parameters}`);
    return { snippets, caCertificate: snippets.server_address.startsWith("https:") ? serverCa : "" };
  }, [name, settings]);
  const update = (fields: FormData): void => {
    const entries = [...fields].map(([key, value]) => [key, String(value).trim()]);
    setSettings(String(new URLSearchParams(entries.filter(([, value]) => value))));
  };
  return (
    <>
      <Select
        label="Reverse proxy"
        value={proxy}
        options={Object.entries(PROXIES).map(([key, { title }]) => [key, title])}
        onValueChange={(chosen) => setProxy(chosen as Proxy)}
      />
      <Form action={async (fields) => update(fields)} submitLabel="Update the configuration" secondary>
        <Field
          label="URL of Caveau"
          name="server_address"
          hint="The URL at which the proxy reaches Caveau. For a proxy on another machine, enter the public address."
          placeholder={query.value?.snippets.server_address}
        />
      </Form>
      <QueryResult query={query}>
        {({ snippets, caCertificate }) => (
          <>
            {caCertificate ? (
              <Snippet label={CA_FILE} fileName={CA_FILE} text={caCertificate} hideText>
                The proxy must trust this CA certificate. Save it as {CA_PATH} on the proxy's host or in its container.
              </Snippet>
            ) : null}
            <Snippet label={PROXIES[proxy].label} text={snippets[proxy]}>
              {isWildcard
                ? "Save this for the proxy, add what its first comment says to each host, and reload the proxy."
                : PROXIES[proxy].note}
            </Snippet>
          </>
        )}
      </QueryResult>
      <p>
        To test it,{" "}
        {isWildcard ? (
          "open each application"
        ) : (
          <a href={address} target="_blank" rel="noreferrer">
            open the application
          </a>
        )}{" "}
        in a private window. It must ask you to log in.
      </p>
    </>
  );
}
