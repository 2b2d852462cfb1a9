import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Data, encodePath, get, listKeys, nullIfDenied, post } from "../api";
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
  const query = useQuery(
    async () => {
      const [settings, clusterConfig, roles, may] = await Promise.all([
        nullIfDenied(get<AcmeConfig>(encodePath(configPath))),
        nullIfDenied(get<{ path?: string; default_path?: string }>(encodePath(clusterPath))),
        nullIfDenied(listKeys(`${encodePath(mount)}roles`)),
        fetchCapabilities(configPath, clusterPath),
      ]);
      // Null if it is unknown, so that enabling ACME never replaces a path that the user may not read.
      const path = clusterConfig && (clusterConfig.path || clusterConfig.default_path || "").replace(/\/+$/, "");
      return {
        settings,
        path,
        roles,
        mayChange: may(configPath, "update") && (path !== "" || may(clusterPath, "update")),
      };
    },
    [mount, configPath, clusterPath],
    rolesVersion,
  );
  const saveConfig = async (settings: Data): Promise<void> => {
    await post(encodePath(configPath), settings);
    query.reload();
  };
  const enableAcme = async (role: string): Promise<void> => {
    if (query.value?.path === "") {
      const namespace = session.namespace && `${session.namespace.replace(/\/$/, "")}/`;
      await post(encodePath(clusterPath), {
        path: `${BASE_URL}/v1/${encodePath(namespace + mount).replace(/\/$/, "")}`,
      });
    }
    await saveConfig({
      enabled: true,
      allowed_roles: [role],
      default_directory_policy: "", // removes an earlier choice, so that the directory uses the allowed role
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
                    ["ACME directory URL", path ? <code>{`${path}/acme/directory`}</code> : null],
                    [
                      "Role",
                      settings.default_directory_policy.startsWith(ROLE_POLICY_PREFIX)
                        ? settings.default_directory_policy.slice(ROLE_POLICY_PREFIX.length)
                        : null,
                    ],
                  ]}
                />
                {path ? <CaddyFiles directory={`${path}/acme/directory`} /> : null}
                {mayChange ? <AddressesForm path={encodePath(configPath)} saved={settings.allowed_addresses} /> : null}
              </>
            ) : !mayChange ? (
              <p class="quiet">ACME is disabled.</p>
            ) : !roles ? (
              <p class="quiet">ACME is disabled. To enable it here, you need permission to list the roles.</p>
            ) : roles.length ? (
              <EnableAcmeForm
                key={roles.join()}
                roles={roles}
                path={encodePath(configPath)}
                saved={settings.allowed_addresses}
                action={enableAcme}
              />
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
  const trust = caCertificate && `\tca_root /etc/caddy/${CA_FILE}\n`;
  return (
    <>
      {serverOptions}
      <Snippet label="Caddyfile" text={`tls {\n\tca ${JSON.stringify(directory)}\n${trust}}\n`}>
        For Caddy, add these lines inside each site's block in the Caddyfile. The site's name must resolve to Caddy's
        machine.
      </Snippet>
      {caCertificate ? (
        <Snippet label={CA_FILE} fileName={CA_FILE} text={caCertificate} hideText>
          Save this file in <code>/etc/caddy/</code>.
        </Snippet>
      ) : null}
    </>
  );
}

function AddressesForm({ path, saved }: { path: string; saved: string[] }): JSX.Element {
  const [save, fields] = useAllowedAddresses(path, saved);
  return <SaveForm action={save}>{fields}</SaveForm>;
}

interface EnableProps {
  roles: string[];
  /** The API path of the ACME settings. */
  path: string;
  /** The stored `allowed_addresses`. */
  saved: string[];
  action: (role: string) => Promise<void>;
}

function EnableAcmeForm({ roles, path, saved, action }: EnableProps): JSX.Element {
  const [saveAddresses, fields] = useAllowedAddresses(path, saved);
  const [role, setRole] = useState(roles.find((name) => name !== DEVICE_ROLE) ?? roles[0] ?? "");
  return (
    <Form submitLabel="Enable ACME" secondary action={() => saveAddresses().then(() => action(role))}>
      <Select label="Role" value={role} options={roles.map((name) => [name, name])} onValueChange={setRole} />
      {fields}
    </Form>
  );
}
