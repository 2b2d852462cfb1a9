import { expect, test } from "vitest";
import { connectionUrl, creationStatements, psqlCommand } from "../../src/guides/database/postgresql";

test("a host cannot add to the connection URL", () => {
  expect(connectionUrl("fd00::5", "5432", "a?b", "require")).toBe(
    "postgresql://{{username}}:{{password}}@[fd00::5]:5432/a%3Fb?sslmode=require",
  );
  for (const host of ["db:5432", "db/x?sslmode=disable", "a@b", "db,other", "{{password}}", ""]) {
    expect(() => connectionUrl(host, "5432", "shop", "require")).toThrow("Enter a host name");
  }
});

test("a schema cannot contain a placeholder", () => {
  expect(() => creationStatements("read", "{{password}}")).toThrow("cannot contain");
});

test("the test command has no secrets of an existing connection", () => {
  const url = "postgres://{{username}}:{{password}}@db/shop?sslmode=verify-full&sslpassword=secret";
  expect(psqlCommand(url, "v-1", true)).toContain(
    "'postgresql://db/shop?sslmode=verify-full&sslrootcert=database-ca.pem'",
  );
  expect(psqlCommand("postgres://root:secret@db/shop", "v-1", false)).toBeNull();
});
