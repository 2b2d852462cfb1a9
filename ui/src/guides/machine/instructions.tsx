import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { nullOnClientError } from "../../api";
import { QueryResult } from "../../components/query-result";
import { Select } from "../../components/select";
import { Snippet } from "../../components/snippet";
import { useQuery } from "../../components/use-query";
import type { GrantsByPath } from "../../identity/grants-api";
import { useUnsavedChangesWarning } from "../../router";
import type { KvMount } from "../../secrets/kv";
import { searchSecrets } from "../../secrets/search-api";
import { CA_FILE, type ServerAccess, useServerAccess } from "../server-access";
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
              <p class="quiet">No secret was found for the role to read, so this configuration only logs in.</p>
            )}
            {serverOptions}
            {"appRole" in role ? (
              <AgentFiles server={server} credentials={role.appRole} secret={secret} />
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

/** Shows the files that an agent needs, and the commands that test them. */
export function AgentFiles({ server, credentials: { roleId, secretId }, secret }: AgentFilesProps): JSX.Element {
  useUnsavedChangesWarning(true, "Leave this page? The secret ID will not be shown again.");
  return (
    <>
      <p>Save these files in one directory on the machine.</p>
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
