import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Collapsible } from "../../components/collapsible";
import { Field } from "../../components/field";
import { Form } from "../../components/form";
import { Select } from "../../components/select";
import { useQuery } from "../../components/use-query";
import { trimMountPath } from "../../engines/mounts";
import { NAME_FIELD, useChanges } from "../changes";
import { type Connection, createConnection, listConnections } from "./database-api";
import { connectionUrl } from "./postgresql";

const SSL_MODES = [
  ["verify-full", "Required, and verify the certificate"],
  ["require", "Required, but accept any certificate"],
  ["disable", "Off (only for a trusted network)"],
] as const;

interface Props {
  onDone: (connection: Connection) => void;
}

/** Lets the user select an existing PostgreSQL connection, or create one. */
export function ConnectionForm({ onDone }: Props): JSX.Element {
  const connections = useQuery(listConnections, []).value ?? [];
  const [selected, setSelected] = useState("");
  const labelOf = ({ mount, name }: Connection): string => `${name} in ${mount}/`;
  const existing = connections.find((connection) => labelOf(connection) === selected);
  return (
    <>
      {connections.length ? (
        <Select
          label="Connection"
          value={selected}
          options={[["", "New connection"], ...connections.map(labelOf).map((label) => [label, label] as const)]}
          onValueChange={setSelected}
        />
      ) : null}
      {existing ? (
        <Form action={async () => onDone(existing)} submitLabel="Continue">
          <p class="quiet">
            The new role will be added to the allowed roles of this connection. Its other settings stay unchanged.
          </p>
        </Form>
      ) : (
        <NewConnectionForm onDone={onDone} />
      )}
    </>
  );
}

function NewConnectionForm({ onDone }: Props): JSX.Element {
  const changes = useChanges();
  const [values, setValues] = useState({
    name: "",
    host: "",
    port: "5432",
    database: "",
    username: "",
    password: "",
    sslMode: "verify-full",
    caCertificate: "",
    mount: "",
  });
  const bind = (field: keyof typeof values) => ({
    value: values[field],
    onValueChange: (text: string) => setValues((previous) => ({ ...previous, [field]: text })),
  });
  const verifiesCertificate = values.sslMode === "verify-full";
  const create = async (): Promise<void> => {
    const connection = {
      mount: trimMountPath(values.mount) || "database",
      name: values.name,
      url: connectionUrl(values.host, values.port, values.database, values.sslMode),
      caCertificate: verifiesCertificate ? values.caCertificate.trim() : "",
    };
    await changes.apply(() => createConnection(changes, connection, values.username, values.password));
    onDone(connection);
  };
  return (
    <Form action={create} submitLabel="Test and save">
      <Field label="Name" {...NAME_FIELD} {...bind("name")} hint="The name of the connection, such as shop." />
      <Field
        label="Host"
        required
        {...bind("host")}
        hint="The host name or IP address at which the Caveau server reaches PostgreSQL."
      />
      <Field label="Port" required type="number" min={1} max={65535} {...bind("port")} />
      <Field label="Database" required {...bind("database")} />
      <Field
        label="Username"
        required
        {...bind("username")}
        hint="Caveau creates users with this account. It must be a superuser, or own the database and its tables and have CREATEROLE."
      />
      <Field label="Password" required type="password" autocomplete="new-password" {...bind("password")} />
      <Select label="TLS" options={SSL_MODES} {...bind("sslMode")} />
      {verifiesCertificate ? (
        <Field
          label="CA certificate"
          multiline
          {...bind("caCertificate")}
          hint="The CA of the database's certificate, in PEM. Leave this empty to use the system's CAs."
        />
      ) : null}
      <Collapsible label="More settings">
        <Field label="Path" placeholder="database" {...bind("mount")} hint="The path of the database secrets engine." />
      </Collapsible>
    </Form>
  );
}
