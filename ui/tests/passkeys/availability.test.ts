import { expect, test } from "vitest";
import { unavailableReason } from "../../src/passkeys/availability";

const ORIGIN = "https://vault.example.com";
const on = { enabled: true, origins: [ORIGIN] };
const page = { origin: ORIGIN, isSecure: true, hasWebAuthn: true };

test("passkeys are available at a configured origin", () => expect(unavailableReason(on, page)).toBe(""));

test.each([
  [{ origin: "https://192.168.1.2:8200" }, /IP address.*open https:\/\/vault.example.com/],
  [{ origin: "https://[fd00::1]" }, /IP address/],
  [{ origin: "http://vault.example.com", isSecure: false, hasWebAuthn: false }, /need HTTPS/],
  [{ origin: "https://other.example.com" }, /not set up for this address/],
  [{ hasWebAuthn: false }, /browser does not support/],
])("the page %j explains why it has no passkeys", (changes, reason) => {
  expect(unavailableReason(on, { ...page, ...changes })).toMatch(reason);
});

test("users learn that an administrator must turn passkeys on", () => {
  expect(unavailableReason({ enabled: false, origins: [] }, page)).toMatch(/^An administrator has not turned on/);
});
