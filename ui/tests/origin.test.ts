import { expect, test } from "vitest";
import { publicOrigin } from "../src/origin";

test.each([
  ["https://vault.home:8200", "https://10.0.0.2:8200", "https://vault.home:8200"],
  ["https://localhost:8200", "https://10.0.0.2:8200/", "https://10.0.0.2:8200"],
  ["https://localhost:8200", "https://home.example/caveau/", "https://home.example/caveau"],
  ["https://127.0.0.1:8200", "https://[::1]:8200", "https://127.0.0.1:8200"],
  ["https://[::1]:8200", undefined, "https://[::1]:8200"],
  ["http://localhost:8200", "unix:///run/caveau", "http://localhost:8200"],
])("links created at %s with api_addr %s start with %s", (pageOrigin, apiAddr, origin) => {
  expect(publicOrigin(pageOrigin, apiAddr)).toBe(origin);
});
