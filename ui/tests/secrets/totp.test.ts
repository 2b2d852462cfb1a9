import { expect, test } from "vitest";
import { parseTotp } from "../../src/secrets/totp";

const URI = "otpauth://totp/ann?secret=JBSWY3DP";

test.each(["&digits=8", "&amp;digits=8", "&issuer=Shop#1&digits=8"])("the setting in %s is kept", (rest) => {
  expect(parseTotp(URI + rest)?.digits).toBe(8);
});

test("a key for Steam gets no numeric code", () => {
  expect(parseTotp(`${URI}&encoder=steam`)).toBeNull();
});
