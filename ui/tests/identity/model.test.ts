import { expect, test } from "vitest";
import { entityChoiceName } from "../../src/identity/model";

const entity = (name: string, type: string) => ({
  name,
  aliases: [{ id: "", name: "mia", mount_path: `auth/${type}/`, mount_type: type, mount_accessor: "" }],
});

test("a name from another system cannot pass for a local user", () => {
  expect(entityChoiceName(entity("entity_0123abcd", "oidc"))).toBe("mia at oidc/");
  expect(entityChoiceName(entity("entity_0123abcd", "userpass"))).toBe("mia");
  expect(entityChoiceName(entity("ann", "oidc"))).toBe("ann");
});
