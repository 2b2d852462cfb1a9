import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest, type Data, encodePath, get, listKeys, nullIfDenied, post } from "../api";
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
import { WarningList } from "../components/warning-list";
import { CA_FILE, useServerAccess } from "../guides/server-access";
import { session } from "../session";
import { useAllowedAddresses } from "./acme-addresses";
import { DEVICE_ROLE } from "./ca-api";

interface AcmeConfig {
  enabled: boolean;
  allowed_addresses: string[];
  allowed_roles: string[];
  default_directory_policy: string;
}

const ROLE_POLICY_PREFIX = "role:";

/** Shows a PKI mount's ACME status and directory URL, with controls to enable or disable ACME. */
export function AcmeCard({ mount }: { mount: string }): JSX.Element | null {
  const [configPath, clusterPath] = [`${mount}config/acme`, `${mount}config/cluster`];
  const query = useQuery(async () => {
    const [config, clusterConfig, roles, may] = await Promise.all([
      nullIfDenied(apiRequest<AcmeConfig>("GET", encodePath(configPath))),
      nullIfDenied(get<{ path?: string; default_path?: string }>(encodePath(clusterPath))),
      nullIfDenied(listKeys(`${encodePath(mount)}roles`)),
      fetchCapabilities(configPath, clusterPath),
    ]);
    // Null if it is unknown, so that enabling ACME never replaces a path that the user may not read.
    const path = clusterConfig && (clusterConfig.path || clusterConfig.default_path || "").replace(/\/+$/, "");
    return {
      settings: config?.data,
      faults: config?.warnings ?? [],
      path,
      roles,
      mayChange: may(configPath, "update") && (path !== "" || may(clusterPath, "update")),
    };
  }, [mount, configPath, clusterPath]);
  const saveConfig = async (settings: Data): Promise<void> => {
    await post(encodePath(configPath), settings);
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
      {({ settings, faults, path, roles, mayChange }) =>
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
                <WarningList warnings={faults} />
                {faults.length && mayChange ? (
                  <p>Create the role again, or disable ACME and enable it with another role.</p>
                ) : null}
                <DescriptionList
                  items={[
                    ["ACME", faults.length ? <Badge kind="bad">role missing</Badge> : <Badge kind="good">on</Badge>],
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

/** Warns before the deletion of a role that the mount's ACME settings name. */
export function AcmeRoleWarning({ mount, role }: { mount: string; role: string }): JSX.Element {
  const config = useQuery(() => nullIfDenied(get<AcmeConfig>(`${encodePath(mount)}config/acme`)), [mount]).value;
  const isUsed =
    config?.enabled &&
    (config.allowed_roles.includes(role) || config.default_directory_policy === ROLE_POLICY_PREFIX + role);
  const warning = "ACME uses this role. Its clients will no longer be able to obtain or renew certificates.";
  return <WarningList warnings={isUsed ? [warning] : []} />;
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
