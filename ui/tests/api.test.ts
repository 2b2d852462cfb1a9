import { afterEach, expect, test, vi } from "vitest";
import { get, post } from "../src/api";

vi.mock("../src/session", () => ({ session: { token: "", namespace: "" } }));
afterEach(() => vi.unstubAllGlobals());

/** Stub `fetch` so that the first call fails with a network error. */
function stubFlakyFetch(): ReturnType<typeof vi.fn> {
  const fetch = vi.fn().mockRejectedValueOnce(new TypeError("Failed to fetch")).mockResolvedValue(new Response("{}"));
  vi.stubGlobal("fetch", fetch);
  return fetch;
}

test("retries a read after a network error", async () => {
  const fetch = stubFlakyFetch();
  await expect(get("secret/data/app")).resolves.toEqual({});
  expect(fetch).toHaveBeenCalledTimes(2);
});

test("does not retry a write after a network error", async () => {
  const fetch = stubFlakyFetch();
  await expect(post("secret/data/app", {})).rejects.toThrow("Cannot connect to the server.");
  expect(fetch).toHaveBeenCalledTimes(1);
});
