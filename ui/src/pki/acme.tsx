import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Data, encodePath, get, listKeys, nullOnClientError, post } from "../api";
import { BASE_URL } from "../base-url";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { DescriptionList } from "../components/description-list";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { Select } from "../components/select";
import { SaveForm } from "../components/save-form";
import { Snippet } from "../components/snippet";
import { CA_FILE, useServerAccess } from "../guides/server-access";
import { session } from "../session";
import { useAllowedAddresses } from "./acme-addresses";
import { DEVICE_ROLE } from "./ca-api";

interface AcmeConfig {
  enabled: boolean;
  allowed_addresses: string[];
  default_directory_policy: string;
}

const ROLE_POLICY_PREFIX = "role:";

/** Shows a PKI mount's ACME status and directory URL, with controls to enable or disable ACME. */
export function AcmeCard({ mount, rolesVersion }: { mount: string; rolesVersion: number }): JSX.Element | null {
  const [configPath, clusterPath] = [`${mount}config/acme`, `${mount}config/cluster`];
  const query = useQuery(async () => {
    const [settings, clusterConfig, roles, may] = await Promise.all([
      nullOnClientError(get<AcmeConfig>(encodePath(configPath))),
      nullOnClientError(get<{ path?: string; default_path?: string }>(encodePath(clusterPath))),
      nullOnClientError(listKeys(`${encodePath(mount)}roles`)),
      fetchCapabilities(configPath, clusterPath),
    ]);
    const path = (clusterConfig?.path || clusterConfig?.default_path)?.replace(/\/+$/, "") ?? "";
    return {
      settings,
      path,
      roles: roles ?? [],
      mayChange: may(configPath, "update") && (path !== "" || may(clusterPath, "update")),
    };
  }, [rolesVersion]);
  const saveConfig = async (settings: Data): Promise<void> => {
    await post(encodePath(configPath), settings);
    query.reload();
  };
  const enableAcme = async (role: string, addresses: string[]): Promise<void> => {
    if (!query.value?.path) {
      const namespace = session.namespace && `${session.namespace.replace(/\/$/, "")}/`;
      await post(encodePath(clusterPath), {
        path: `${BASE_URL}/v1/${encodePath(namespace + mount).replace(/\/$/, "")}`,
      });
    }
    await saveConfig({
      enabled: true,
      allowed_roles: [role],
      default_directory_policy: "", // removes an earlier choice, so that the directory uses the allowed role
      allowed_addresses: addresses,
    });
  };
  return (
    <QueryResult query={query}>
      {({ settings, path, roles, mayChange }) =>
        !settings ? null : (
          <Card
            title="Automatic certificates (ACME)"
            actions={
              settings.enabled && mayChange ? (
                <ConfirmButton
                  label="Disable ACME"
                  question="ACME clients will no longer be able to renew their certificates. Existing certificates stay valid until they expire."
                  action={() => saveConfig({ enabled: false })}
                />
              ) : null
            }
          >
            <p>
              ACME clients such as Caddy, Traefik and certbot obtain and renew certificates automatically. They need no
              token. Instead, they prove that they control the domain name.
            </p>
            {settings.enabled ? (
              <>
                <DescriptionList
                  items={[
                    ["ACME", <Badge kind="good">on</Badge>],
                    ["ACME directory URL", <code>{`${path}/acme/directory`}</code>],
                    [
                      "Role",
                      settings.default_directory_policy.startsWith(ROLE_POLICY_PREFIX)
                        ? settings.default_directory_policy.slice(ROLE_POLICY_PREFIX.length)
                        : null,
                    ],
                  ]}
                />
                <CaddyFiles directory={`${path}/acme/directory`} />
                {mayChange ? <AddressesForm saved={settings.allowed_addresses} action={saveConfig} /> : null}
              </>
            ) : !mayChange ? (
              <p class="quiet">ACME is disabled.</p>
            ) : roles.length ? (
              <EnableAcmeForm key={roles.join()} roles={roles} saved={settings.allowed_addresses} action={enableAcme} />
            ) : (
              <p class="quiet">Create a role first. The role defines which names ACME clients can request.</p>
            )}
          </Card>
        )
      }
    </QueryResult>
  );
}

function CaddyFiles({ directory }: { directory: string }): JSX.Element {
  const [{ caCertificate }, serverOptions] = useServerAccess();
  const trust = caCertificate && `\tacme_ca_root /etc/caddy/${CA_FILE}\n`;
  return (
    <>
      {serverOptions}
      <Snippet label="Caddyfile" text={`{\n\tacme_ca ${JSON.stringify(directory)}\n${trust}}\n`}>
        For Caddy, add these lines at the top of the Caddyfile. Each site's name must resolve to Caddy's machine.
      </Snippet>
      {caCertificate ? (
        <Snippet label={CA_FILE} fileName={CA_FILE} text={caCertificate} hideText>
          Save this file in <code>/etc/caddy/</code>.
        </Snippet>
      ) : null}
    </>
  );
}

function AddressesForm({ saved, action }: { saved: string[]; action: (settings: Data) => Promise<void> }): JSX.Element {
  const [addresses, fields] = useAllowedAddresses(saved);
  return <SaveForm action={() => action({ allowed_addresses: addresses })}>{fields}</SaveForm>;
}

interface EnableProps {
  roles: string[];
  /** The stored `allowed_addresses`. */
  saved: string[];
  action: (role: string, addresses: string[]) => Promise<void>;
}

function EnableAcmeForm({ roles, saved, action }: EnableProps): JSX.Element {
  const [addresses, fields] = useAllowedAddresses(saved);
  const [role, setRole] = useState(roles.find((name) => name !== DEVICE_ROLE) ?? roles[0] ?? "");
  return (
    <Form submitLabel="Enable ACME" secondary action={() => action(role, addresses)}>
      <Select label="Role" value={role} options={roles.map((name) => [name, name])} onValueChange={setRole} />
      {fields}
    </Form>
  );
}
