import { afterEach, expect, test, vi } from "vitest";
import { ApiError } from "../src/api";
import { errorText } from "../src/error-text";
import { formatRelativeTime, parseGoDuration, parseHostName, searchWords } from "../src/format";
import { parseSecretPath } from "../src/secrets/kv";

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
});

test.each([
  ["America/Los_Angeles", "2027-01-11T06:00:00Z"],
  ["Pacific/Auckland", "2027-01-09T12:00:00Z"],
])("a date is a day of the calendar in %s", (zone, now) => {
  vi.stubEnv("TZ", zone);
  vi.setSystemTime(now);
  expect(["2027-01-07", "2027-01-09", "2027-01-10", "2027-01-11", "2027-01-13"].map(formatRelativeTime)).toEqual([
    "3 days ago",
    "yesterday",
    "today",
    "tomorrow",
    "in 3 days",
  ]);
});

test.each([
  ["7.966321s", 7.966321],
  ["1h1m3s", 3663],
  ["250ms", 0.25],
  ["12µs", 0],
])("%s has %d seconds", (text, seconds) => {
  expect(parseGoDuration(text)).toBeCloseTo(seconds);
});

test("a search ignores case and accents", () => {
  expect(searchWords(" Société  GE\u0301NÉRALE")).toEqual(["societe", "generale"]);
});

test.each([
  ["https://nas.home.lan/", "nas.home.lan"],
  [" HTTP://nas.home.lan:8443/login?a=b", "nas.home.lan"],
  [" *.home.lan ", "*.home.lan"],
  ["https://ann:pw@nas.home.lan", "https://ann:pw@nas.home.lan"],
])("the host name in %j is %s", (text, name) => {
  expect(parseHostName(text)).toBe(name);
});

test.each([
  ["a//b", "a/b"],
  [" //a/b/ ", "a/b/"],
  ["a/b", "a/b"],
])("the path %j means %s", (text, path) => {
  expect(parseSecretPath(text)).toBe(path);
});

test.each([
  ["check-and-set parameter did not match the current version", "was not saved"],
  [
    "permission denied: this request requires the capability create for secret/data/a; This operation requires control group approval: send it as a separate request.",
    "a restore cannot wait for",
  ],
  ['1 error occurred:\n\t* invalid entity ID "1f3c"\n\n', "no longer exists"],
  [
    "cannot satisfy request, as TTL would result in notAfter of 2028-01-01T00:00:00Z that is beyond the expiration of the CA certificate at 2027-06-15T12:00:00Z: request a shorter ttl",
    /outlast its CA, which expires on .*2027, \d/,
  ],
])("the error %j is reworded", (message, expected) => {
  expect(errorText(new ApiError(400, [message], "update", "path", {}))).toMatch(expected);
});
