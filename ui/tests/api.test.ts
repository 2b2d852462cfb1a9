import { afterEach, expect, test, vi } from "vitest";
import { get, listKeys, post } from "../src/api";

vi.mock("../src/session", () => ({ session: { token: "", namespace: "" } }));
afterEach(() => vi.unstubAllGlobals());
const nativeParse = JSON.parse;

/** Stub `fetch` so that the first call fails with a network error. */
function stubFlakyFetch(): ReturnType<typeof vi.fn> {
  const fetch = vi.fn().mockRejectedValueOnce(new TypeError("Failed to fetch")).mockResolvedValue(new Response("{}"));
  vi.stubGlobal("fetch", fetch);
  return fetch;
}

test.each([get, post])("sends a request only once, because even a GET can generate a credential", async (send) => {
  const fetch = stubFlakyFetch();
  await expect(send("secret/data/app")).rejects.toThrow("Cannot connect to the server.");
  expect(fetch.mock.calls.filter(([url]) => url === "/v1/secret/data/app")).toHaveLength(1);
});

test.each([
  [401, "", "requires a login"],
  [401, "{}", "requires a login"],
  [403, "<html>Forbidden</html>", "It denies access"],
  [404, "404 page not found", "must forward all requests"],
  [413, "<html>Too large</html>", "size limit"],
  [502, "", "cannot reach the server"],
  [503, "no available server", "cannot reach the server"],
  [200, "<html>Sign in</html>", "a page instead of the server's response"],
])("explains a proxy's status %i with the body %j", async (status, body, explanation) => {
  vi.stubGlobal("fetch", async () => new Response(body, { status, headers: { "Content-Type": "text/html" } }));
  await expect(listKeys("secret/metadata")).rejects.toMatchObject({
    status: 0,
    message: expect.stringContaining(explanation),
  });
});

test("explains a proxy's redirect to a login page on another site", async () => {
  vi.stubGlobal("fetch", async (_: string, { redirect }: RequestInit) => {
    if (redirect === "manual") return { type: "opaqueredirect" };
    throw new TypeError("Failed to fetch");
  });
  await expect(post("secret/data/app")).rejects.toThrow("requires a login");
});

test("keeps the status and the message of the server's own 502", async () => {
  vi.stubGlobal("fetch", async () => Response.json({ errors: ["the database is down"] }, { status: 502 }));
  await expect(get("database/creds/app")).rejects.toMatchObject({ status: 502, message: "the database is down" });
});

test("keeps the digits of large numbers, and refuses to save them, in a browser without JSON.rawJSON", async () => {
  const parse = (text: string, reviver?: (key: string, value: unknown) => unknown): unknown =>
    nativeParse(text, reviver && ((key, value) => reviver(key, value)));
  vi.stubGlobal("JSON", { parse, stringify: JSON.stringify });
  vi.resetModules();
  const { apiRequest, parseJsonLossless } = await import("../src/api");
  const read = (text: string): Promise<unknown> => {
    vi.stubGlobal("fetch", async () => new Response(text));
    return apiRequest("GET", "secret/app", undefined, { exact: true });
  };
  expect(await read('{"id": [1234567890123456789], "port": 80}')).toMatchObject({
    data: { id: ["1234567890123456789"], port: 80 },
    hasLossyNumbers: true,
  });
  expect(await read(String.raw`{"a\\": "\" 1234567890123456789", "b": -1.5}`)).toMatchObject({
    hasLossyNumbers: false,
  });
  expect(() => parseJsonLossless("1234567890123456789")).toThrow("would round");
  expect(() => parseJsonLossless("01")).toThrow(SyntaxError);
});
