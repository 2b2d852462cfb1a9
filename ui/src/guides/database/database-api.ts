// Creates PostgreSQL connections and roles in the database secrets engine.

import { apiRequest, encodePath, get, listKeys, nullIfDenied, nullOnStatus, post } from "../../api";
import { listMounts } from "../../engines/mounts";
import { reportWarnings } from "../../warnings";
import { type Changes, ensureSecretsEngine, requireAbsent } from "../changes";
import { type AccessLevel, creationStatements } from "./postgresql";

const PLUGIN = "postgresql-database-plugin";

export interface Connection {
  /** Without a trailing slash. */
  mount: string;
  name: string;
  url: string;
  /** The database's CA certificate in PEM, or "". */
  caCertificate: string;
}

interface StoredConnection {
  plugin_name: string;
  allowed_roles: string[] | null;
  connection_details: { connection_url?: string; tls_ca?: string };
}

export interface Credential {
  role: string;
  username: string;
  password: string;
  leaseSeconds: number;
}

const connectionPath = (mount: string, name: string): string => encodePath(`${mount}/config/${name}`);

/** List the PostgreSQL connections that the token can read, in all mounts. */
export async function listConnections(): Promise<Connection[]> {
  const connections: Connection[] = [];
  for (const { path } of await listMounts("secret", "database")) {
    const mount = path.slice(0, -1);
    for (const name of (await nullIfDenied(listKeys(`${encodePath(mount)}/config`))) ?? []) {
      const stored = await nullOnStatus(get<StoredConnection>(connectionPath(mount, name)), 403, 404);
      if (stored?.plugin_name !== PLUGIN) continue;
      const { connection_url: url = "", tls_ca: caCertificate = "" } = stored.connection_details;
      connections.push({ mount, name, url, caCertificate });
    }
  }
  return connections;
}

/** Create a connection. The server stores it only if it can log in to the database. */
export async function createConnection(
  changes: Changes,
  { mount, name, url, caCertificate }: Connection,
  username: string,
  password: string,
): Promise<void> {
  await ensureSecretsEngine(mount, "database");
  await changes.create(`the connection ${name}`, connectionPath(mount, name), {
    plugin_name: PLUGIN,
    connection_url: url,
    username,
    password,
    ...(caCertificate ? { tls_ca: caCertificate } : {}),
  });
}

/** Add a role to the connection's `allowed_roles`, and keep the connection's other settings. */
async function allowRole(changes: Changes, { mount, name }: Connection, role: string): Promise<void> {
  const path = connectionPath(mount, name);
  const readAllowed = async (): Promise<string[]> => (await get<StoredConnection>(path)).allowed_roles ?? [];
  const allowed = await readAllowed();
  if (allowed.includes("*") || allowed.includes(role)) return;
  await changes.make(
    `${role} in the allowed roles of the connection ${name}`,
    () => post(path, { allowed_roles: [...allowed, role] }),
    async () => post(path, { allowed_roles: (await readAllowed()).filter((other) => other !== role) }),
  );
}

export interface RoleSettings {
  name: string;
  level: AccessLevel;
  schema: string;
  ttl: string;
}

/** Create a role, and generate its first credential, which shows that the database accepts the role's statements. */
export async function createRole(
  changes: Changes,
  connection: Connection,
  { name, level, schema, ttl }: RoleSettings,
): Promise<Credential> {
  const path = encodePath(`${connection.mount}/roles/${name}`);
  await requireAbsent(path, `The role ${name}`); // or an existing role would be allowed until the rollback
  await allowRole(changes, connection, name); // first, because the server warns about a role that is not allowed
  await changes.create(`the role ${name}`, path, {
    db_name: connection.name,
    close_sessions: true,
    creation_statements: creationStatements(level, schema),
    default_ttl: ttl,
  });
  const {
    data,
    leaseSeconds = 0,
    warnings,
  } = await apiRequest<{ username: string; password: string }>("GET", encodePath(`${connection.mount}/creds/${name}`));
  reportWarnings(`GET ${connection.mount}/creds/${name}`, warnings);
  return { role: name, username: data.username, password: data.password, leaseSeconds };
}
