import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Card } from "../../components/card";
import { DescriptionList } from "../../components/description-list";
import { Field } from "../../components/field";
import { Form } from "../../components/form";
import { MaskedValue } from "../../components/masked-value";
import { Select } from "../../components/select";
import { Snippet } from "../../components/snippet";
import { Steps } from "../../components/steps";
import { LeaseNotice } from "../../engine-config/lease-notice";
import { formatDuration } from "../../format";
import { extendSessionForLease } from "../../login/token-renewal";
import { quoteShell } from "../../quoting";
import { NAME_FIELD, useChanges } from "../changes";
import { DoneButton } from "../done-button";
import { RoleAccessCard } from "../role-access";
import { CA_FILE, exportCommand, useServerAccess } from "../server-access";
import { ConnectionForm } from "./connection-form";
import { type Connection, createRole, type Credential } from "./database-api";
import { ACCESS_LEVELS, type AccessLevel, DATABASE_CA_FILE, psqlCommand } from "./postgresql";

const STEPS = [
  ["Database", "Caveau logs in to the database to manage its users."],
  ["Role", "The role defines what the generated users may do."],
  ["Access", "Test a credential, and choose who may get one."],
] as const;

/** Guides the user through connecting to PostgreSQL, creating a role and generating a credential. */
export function DatabaseGuide(): JSX.Element {
  const [connection, setConnection] = useState<Connection | null>(null);
  const [credential, setCredential] = useState<Credential | null>(null);
  return (
    <>
      <Steps steps={STEPS} current={credential ? 2 : connection ? 1 : 0} />
      {!connection ? (
        <Card title="Connect to PostgreSQL">
          <ConnectionForm onDone={setConnection} />
          <p class="quiet">
            For other databases, enable the database secrets engine under <a href="#/engines">Engines</a>.
          </p>
        </Card>
      ) : !credential ? (
        <Card title="Create a role">
          <RoleForm connection={connection} onCreated={setCredential} />
        </Card>
      ) : (
        <Instructions connection={connection} credential={credential} />
      )}
    </>
  );
}

function RoleForm({
  connection,
  onCreated,
}: {
  connection: Connection;
  onCreated: (credential: Credential) => void;
}): JSX.Element {
  const changes = useChanges();
  const [level, setLevel] = useState<AccessLevel>("read");
  const [customName, setName] = useState<string | null>(null);
  const [schema, setSchema] = useState("public");
  const [ttl, setTtl] = useState("1h");
  const name = customName ?? `${connection.name}-${level}`;
  const create = async (): Promise<void> =>
    onCreated(await changes.apply(() => createRole(changes, connection, { name, level, schema, ttl })));
  return (
    <Form action={create} submitLabel="Create role">
      <Select
        label="Access level"
        value={level}
        options={ACCESS_LEVELS}
        onValueChange={(value) => setLevel(value as AccessLevel)}
      />
      <Field label="Name" {...NAME_FIELD} value={name} onValueChange={setName} />
      <Field
        label="Schema"
        required
        value={schema}
        onValueChange={setSchema}
        hint="Each user gets access to the tables that are in this schema when the user is created."
      />
      <Field
        label="Lifetime"
        required
        value={ttl}
        onValueChange={setTtl}
        hint="Caveau drops a user after this time, unless the application renews the lease."
      />
    </Form>
  );
}

/** Shows the first credential, a command that tests it, and the command that generates more credentials. */
function Instructions({ connection, credential }: { connection: Connection; credential: Credential }): JSX.Element {
  const { role, username, password, leaseSeconds } = credential;
  const [server, serverOptions] = useServerAccess();
  useEffect(() => void extendSessionForLease(leaseSeconds), [leaseSeconds]);
  const testCommand = psqlCommand(connection.url, username, Boolean(connection.caCertificate));
  const path = `${connection.mount}/creds/${role}`;
  return (
    <>
      <Card title="Test the first credential">
        <p role="status">
          The role {role} is ready. This credential is valid for {formatDuration(leaseSeconds)}.
        </p>
        <LeaseNotice />
        <DescriptionList
          items={[
            ["Username", <MaskedValue label="username" value={username} alwaysVisible />],
            ["Password", <MaskedValue label="password" value={password} />],
          ]}
        />
        {testCommand && connection.caCertificate ? (
          <Snippet label={DATABASE_CA_FILE} fileName={DATABASE_CA_FILE} text={connection.caCertificate} hideText />
        ) : null}
        {testCommand ? (
          <Snippet label="Test command" text={testCommand}>
            The command prompts for the password, and lists the user's privileges.
            {testCommand.includes("sslrootcert=system") ? " It needs psql 16 or later." : ""}
          </Snippet>
        ) : null}
      </Card>
      <RoleAccessCard mount={connection.mount} role={role} rule={{ path, capability: "read" }} />
      <Card title="Generate more credentials">
        {serverOptions}
        {server.caCertificate ? (
          <Snippet label={CA_FILE} fileName={CA_FILE} text={server.caCertificate} hideText />
        ) : null}
        <Snippet
          label="Commands for a new credential"
          text={`${exportCommand(server)}\ncaveau read -- ${quoteShell(path)}`}
        />
      </Card>
      <DoneButton />
    </>
  );
}
