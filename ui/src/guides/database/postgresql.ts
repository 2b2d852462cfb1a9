// Generates the connection URL, the SQL statements and the psql command for PostgreSQL.

import { quoteShell } from "../../quoting";

export const ACCESS_LEVELS = [
  ["read", "read-only"],
  ["write", "read-write"],
] as const;

export type AccessLevel = (typeof ACCESS_LEVELS)[number][0];

/** The name under which the user saves the database's CA certificate. */
export const DATABASE_CA_FILE = "database-ca.pem";

/** Return a connection URL with placeholders for the credentials. Throws if `host` is not a host name or address. */
export function connectionUrl(host: string, port: string, database: string, sslMode: string): string {
  const bareHost = host.trim().replace(/^\[(.*)\]$/, "$1");
  const isIpv6 = /^[\da-f]*:[\da-f]*:[\da-f:.]*$/i.test(bareHost);
  if (!isIpv6 && !/^[\w.-]+$/.test(bareHost)) throw new Error("Enter a host name or an IP address, without a port.");
  const address = `${isIpv6 ? `[${bareHost}]` : bareHost}:${Number(port)}`;
  return `postgresql://{{username}}:{{password}}@${address}/${encodeURIComponent(database)}?sslmode=${sslMode}`;
}

/** Return the statements that create a user with access to the tables of a schema. */
export function creationStatements(level: AccessLevel, schema: string): string[] {
  // The server fills in placeholders even within a quoted name, and there is no way to escape them.
  if (schema.includes("{{")) throw new Error("The name of the schema cannot contain “{{”.");
  const quotedSchema = `"${schema.replaceAll('"', '""')}"`;
  const [tablePrivileges, sequencePrivileges] =
    level === "read" ? ["SELECT", "SELECT"] : ["SELECT, INSERT, UPDATE, DELETE", "SELECT, USAGE"];
  return [
    `CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';`,
    // Without pg_catalog, a database user's function with closer argument types would run as the root user.
    `DO $$ BEGIN EXECUTE pg_catalog.format('GRANT CONNECT ON DATABASE %I TO %I', pg_catalog.current_database(), '{{name}}'); END $$;`,
    `GRANT USAGE ON SCHEMA ${quotedSchema} TO "{{name}}";`,
    `GRANT ${tablePrivileges} ON ALL TABLES IN SCHEMA ${quotedSchema} TO "{{name}}";`,
    `GRANT ${sequencePrivileges} ON ALL SEQUENCES IN SCHEMA ${quotedSchema} TO "{{name}}";`,
  ];
}

/** Lists the tables that the user can use. Unlike the \dt command, it omits tables on which the user has no privileges. */
const TEST_QUERY =
  "SELECT table_schema, table_name, privilege_type FROM information_schema.table_privileges WHERE grantee = current_user";

/**
 * Return the psql command that logs in as `username` and lists its privileges. psql prompts for the password, which
 * therefore stays out of the shell's history. Returns null if `url` does not have the form of `connectionUrl`.
 */
export function psqlCommand(url: string, username: string, hasCaFile: boolean): string | null {
  const [, address, query = ""] =
    /^postgres(?:ql)?:\/\/\{\{username\}\}:\{\{password\}\}@([^?@]+)(?:\?(.*))?$/.exec(url) ?? [];
  if (!address) return null;
  // Other parameters of an existing connection can hold the root user's secrets, or paths on the Caveau server.
  const sslMode = new URLSearchParams(query).get("sslmode") ?? "prefer";
  const parameters = new URLSearchParams({ sslmode: sslMode });
  if (hasCaFile) parameters.set("sslrootcert", DATABASE_CA_FILE);
  else if (sslMode === "verify-full") parameters.set("sslrootcert", "system");
  return `psql ${quoteShell(`postgresql://${address}?${parameters}`)} \\\n  -U ${quoteShell(username)} \\\n  -c ${quoteShell(TEST_QUERY)}`;
}
