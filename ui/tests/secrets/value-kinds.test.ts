import { expect, test } from "vitest";
import { isNonSensitive, primaryEntry } from "../../src/secrets/value-kinds";

test.each([
  ["APP_URL", "https://photos.example.com", true],
  ["APP_URL", "http://192.168.1.5:8080/", true],
  ["url", "https://example.com/login", true],
  ["WEBHOOK_URL", "https://ntfy.example.com/topic", false],
  ["APP_URL", "https://ann:secret@example.com", false],
  ["DATABASE_URL", "jdbc:sqlserver://db;password=secret", false],
  ["PASSWORD", "https://example.com", false],
])("%s=%s is shown without a mask: %s", (name, value, isShown) => {
  expect(isNonSensitive(name, value)).toBe(isShown);
});

test.each([
  [["PIN", "login hint", "password", "password hint", "username", "username2"], "password"],
  [["DB_PASSWORD", "PIN", "username"], "DB_PASSWORD"],
  [["login hint", "PIN", "username"], "PIN"],
  [["code", "username2"], "code"],
])("the password among %j is %s", (keys, expected) => {
  const data = Object.fromEntries(keys.map((key) => [key, "a-value-that-is-long-enough-to-be-masked"]));
  expect(primaryEntry(data)[0]).toBe(expected);
});

test.each([{ username: "ann" }, { username: "ann", notes: "in the hall" }, {}])("%j has no password", (data) => {
  expect(() => primaryEntry(data)).toThrow("no password");
});
