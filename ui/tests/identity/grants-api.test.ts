import { afterEach, expect, test, vi } from "vitest";
import { resolveGrantPath } from "../../src/identity/grants-api";
import { KvMount } from "../../src/secrets/kv";

vi.mock("../../src/session", () => ({ session: { token: "", namespace: "" } }));
afterEach(() => vi.unstubAllGlobals());

const home = new KvMount("home/", true);

test("resolves typed input to a secret if one exists, and otherwise to a folder", async () => {
  vi.stubGlobal("fetch", async (path: string) => {
    const keys = path.startsWith("/v1/home/metadata/family/?") ? ["wifi", "bank", "bank/"] : [];
    return new Response(JSON.stringify({ request_id: "", data: { keys } }));
  });
  const inputs = [" /family/ kids", "", "/", "family/wifi", "family/bank", "family/bank/"];
  const expected = ["family/kids/", "", "", "family/wifi", "family/bank", "family/bank/"];
  expect(await Promise.all(inputs.map((input) => resolveGrantPath(home, input)))).toEqual(expected);
  // Grants have literal paths, so wildcards and templates are ordinary characters.
  for (const name of ["a*", '"', "{{x}}"]) expect(await resolveGrantPath(home, name)).toBe(`${name}/`);
});
