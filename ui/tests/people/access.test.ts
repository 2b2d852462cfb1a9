import { afterEach, expect, test, vi } from "vitest";
import { toPath } from "../../src/people/access";
import { Kv } from "../../src/secrets/kv";

vi.mock("../../src/session", () => ({ session: { token: "", namespace: "" } }));
afterEach(() => vi.unstubAllGlobals());

const home = new Kv("home/", true);

test("a path is what people type, and means a secret if there is one", async () => {
  vi.stubGlobal("fetch", async (path: string) => {
    const keys = path.startsWith("/v1/home/metadata/family/?") ? ["wifi", "bank", "bank/"] : [];
    return new Response(JSON.stringify({ request_id: "", data: { keys } }));
  });
  const typed = [" /family/ kids", "", "/", "family/wifi", "family/bank", "family/bank/"];
  const meant = ["family/kids/", "", "", "family/wifi", "family/bank", "family/bank/"];
  expect(await Promise.all(typed.map((each) => toPath(home, each)))).toEqual(meant);
  // Grants have literal paths, so wildcards and templates are ordinary characters.
  for (const name of ["a*", '"', "{{x}}"]) expect(await toPath(home, name)).toBe(`${name}/`);
});
