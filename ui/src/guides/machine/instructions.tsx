import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Data, encodePath, get, nullOnClientError } from "../../api";
import { Button } from "../../components/button";
import { QueryResult } from "../../components/query-result";
import { Select } from "../../components/select";
import { Snippet } from "../../components/snippet";
import { useQuery } from "../../components/use-query";
import type { GrantsByPath } from "../../identity/grants-api";
import { useUnsavedChangesWarning } from "../../router";
import type { KvMount } from "../../secrets/kv";
import { searchSecrets } from "../../secrets/search-api";
import { CA_FILE, type ServerAccess, useServerAccess } from "../server-access";
import { ComposeService } from "./compose";
import type { MachineRole } from "./login-form";
import { type AppRoleCredentials, ciMount, machineEntity } from "./machine-api";
import { agentConfig, agentTestCommands, type ExampleSecret, githubWorkflow, gitlabJob } from "./snippets";

/** Check whether the most specific grant for a secret allows reading it. */
function isReadable(grants: GrantsByPath, secret: string): boolean {
  const matching = Object.keys(grants).filter((path) =>
    path.endsWith("/") ? secret.startsWith(path) : secret === path,
  );
  const [longest] = matching.sort((a, b) => b.length - a.length);
  return longest !== undefined && grants[longest] !== "writer";
}

/** List the existing secrets that the grants allow reading, as paths that start with the mount. */
async function listReadableSecrets(grants: GrantsByPath): Promise<string[]> {
  const secretsIn = async (path: string): Promise<string[]> =>
    path.endsWith("/")
      ? ((await nullOnClientError(searchSecrets({ folder: path }))) ?? []).map((hit) => hit.path)
      : [path];
  const secrets = (await Promise.all(Object.keys(grants).map(secretsIn))).flat();
  return [...new Set(secrets)].filter((secret) => isReadable(grants, secret)).sort();
}

interface Props {
  role: MachineRole;
  grants: GrantsByPath;
  kvs: KvMount[];
}

/** Shows the configuration with which the machine or CI job logs in and reads a secret. */
export function Instructions({ role, grants, kvs }: Props): JSX.Element {
  const [server, serverOptions] = useServerAccess();
  const [selected, setSelected] = useState("");
  // A failed search must not hide the secret ID, which cannot be read again.
  const query = useQuery(() => listReadableSecrets(grants).catch((): string[] => []), []);
  return (
    <QueryResult query={query}>
      {(readable) => {
        // In an agent's template, a question mark starts the query string and cannot be escaped.
        const secrets = readable.filter((path) => !("appRole" in role && path.includes("?")));
        const path = selected || secrets[0];
        const kv = kvs.find((mount) => path?.startsWith(mount.path));
        const secret =
          kv && path ? { apiPath: kv.apiPath("data", path.slice(kv.path.length)), versioned: kv.versioned } : undefined;
        return (
          <>
            <p role="status">
              The role {role.name} is ready. To change its access later, edit the grants of the entity{" "}
              {"appRole" in role ? machineEntity(role.name) : ciMount(role.name)} on the Users page.
            </p>
            {path ? (
              <Select
                label="Secret to read"
                value={path}
                options={secrets.map((name) => [name, name])}
                onValueChange={setSelected}
              />
            ) : (
              <p class="quiet">
                No secret was found for the role to read, so this configuration only logs in. Store one in another tab,
                and then <Button label="Search again" onClick={query.reload} />
              </p>
            )}
            {serverOptions}
            {"appRole" in role ? (
              <MachineFiles
                key={path}
                roleName={role.name}
                server={server}
                credentials={role.appRole}
                secret={secret}
              />
            ) : role.ci.platform === "github" ? (
              <Snippet
                label="secrets.yml"
                fileName="secrets.yml"
                text={githubWorkflow(server, role.name, role.ci, secret)}
              >
                Save this workflow in <code>.github/workflows/</code>, and push it to test the login. The runner must be
                able to reach this server.
              </Snippet>
            ) : (
              <Snippet label=".gitlab-ci.yml" text={gitlabJob(server, role.name, role.ci, secret)}>
                Add this job to <code>.gitlab-ci.yml</code>, and push it to test the login. The runner must be able to
                reach this server.
              </Snippet>
            )}
          </>
        );
      }}
    </QueryResult>
  );
}

interface AgentFilesProps {
  server: ServerAccess;
  credentials: AppRoleCredentials;
  secret: ExampleSecret | undefined;
}

async function listFields({ apiPath, versioned }: ExampleSecret): Promise<string[]> {
  const response = await get<Data>(encodePath(apiPath));
  return Object.entries(versioned ? (response.data as Data) : response).flatMap(([name, value]) =>
    typeof value === "object" ? [] : [name],
  );
}

/** Shows the agent's files, followed by a Docker Compose service unless the user prefers a JSON file. */
function MachineFiles({ roleName, secret, ...agent }: AgentFilesProps & { roleName: string }): JSX.Element {
  const [format, setFormat] = useState("compose");
  const query = useQuery(async () => (secret ? listFields(secret).catch((): string[] => []) : []), []);
  if (!secret) return <AgentFiles {...agent} secret={secret} />;
  const isCompose = format === "compose";
  return (
    <QueryResult query={query}>
      {(fields) => (
        <>
          <Select
            label="Use the secret in"
            value={format}
            options={[
              ["compose", "A Docker Compose service"],
              ["json", "A JSON file"],
            ]}
            onValueChange={setFormat}
          />
          {isCompose && !fields.length ? (
            <p class="quiet">The secret's fields could not be read, so agent.hcl uses “password” as an example.</p>
          ) : null}
          <AgentFiles
            {...agent}
            secret={isCompose ? { ...secret, envFields: fields.length ? fields : ["password"] } : secret}
          />
          {isCompose ? <ComposeService roleName={roleName} /> : null}
        </>
      )}
    </QueryResult>
  );
}

/** Shows the files that an agent needs, and the commands that test them. */
export function AgentFiles({ server, credentials: { roleId, secretId }, secret }: AgentFilesProps): JSX.Element {
  useUnsavedChangesWarning(true, "Leave this page? The secret ID will not be shown again.");
  return (
    <>
      <p>
        Install Caveau on the machine, and save these files in{" "}
        {secret?.envFields ? "the directory of your Compose project" : "one directory"}. Keep them and the agent's
        output out of version control.
      </p>
      <Snippet label="role-id" text={roleId} />
      <Snippet label="secret-id" text={secretId} secrets={[secretId]}>
        The secret ID is the machine's password. It is shown only once, and it does not expire.
      </Snippet>
      {server.caCertificate ? (
        <Snippet label={CA_FILE} fileName={CA_FILE} text={server.caCertificate} hideText />
      ) : null}
      <Snippet label="agent.hcl" fileName="agent.hcl" text={agentConfig(server, secret)} />
      <Snippet label="Test commands" text={agentTestCommands(secret)}>
        Run these commands in that directory. Without <code>-exit-after-auth</code>, the agent keeps running and keeps
        its files up to date.
      </Snippet>
    </>
  );
}
