import type { JSX } from "preact";
import { useShownOnce } from "../../components/shown-once";
import { Snippet } from "../../components/snippet";
import { CA_FILE, type ServerAccess } from "../server-access";
import type { AppRoleCredentials } from "./machine-api";
import { agentConfig, agentTestCommands, type ExampleSecret } from "./snippets";

interface AgentFilesProps {
  server: ServerAccess;
  credentials: AppRoleCredentials;
  secret: ExampleSecret | undefined;
}

/** Shows the files that an agent needs, and the commands that test them. */
export function AgentFiles({ server, credentials: { roleId, secretId }, secret }: AgentFilesProps): JSX.Element {
  useShownOnce("Leave this page? The secret ID will not be shown again.");
  return (
    <>
      <p>
        Install Caveau on the machine, and save these files in one directory. Keep them and the agent's output out of
        version control.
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
