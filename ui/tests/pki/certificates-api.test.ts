import { expect, test } from "vitest";
import { dueForRenewal } from "../../src/pki/certificates-api";

const DAY_MS = 86_400_000;
const inDays = (days: number): string => new Date(Date.now() + days * DAY_MS).toISOString();
const certificate = (name: string, notBefore: number, notAfter: number, revoked = false) => ({
  serial: `${name} ${notAfter}`,
  name,
  names: name,
  notBefore: inDays(notBefore),
  notAfter: inDays(notAfter),
  revoked,
});

test("reports automatically renewed certificates only if renewal has failed", () => {
  const certificates = [
    certificate("renews-later", -40, 50),
    certificate("renewed", -80, 10),
    certificate("renewed", -20, 70),
    certificate("failed", -80, 10),
    certificate("for-a-year", -320, 45),
    certificate("replaced-by-a-revoked-one", -80, 10),
    certificate("replaced-by-a-revoked-one", -20, 70, true),
    certificate("expired", -100, -10),
    certificate("retired", -200, -110),
    certificate("short-lived", -4, -3),
  ];
  expect(dueForRenewal(certificates).map(({ name }) => name)).toEqual([
    "failed",
    "for-a-year",
    "replaced-by-a-revoked-one",
    "expired",
  ]);
});
