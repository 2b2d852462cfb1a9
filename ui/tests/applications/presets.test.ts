import { expect, test } from "vitest";
import { ADDRESS_PATTERN, detectPreset, OTHER, PRESETS, redirectUris } from "../../src/applications/presets";

const ADDRESS = "https://home.lan:8443/app";

test.each(PRESETS.filter((preset) => preset.redirectUris.length))(
  "$title is recognized by its redirect URIs",
  (preset) => {
    expect(detectPreset(redirectUris(preset, ADDRESS).sort())).toEqual({ preset, address: ADDRESS });
  },
);

test("a redirect URI that could inject settings gets no generated configuration", () => {
  expect(detectPreset(["https://home.lan/\nadmin_password = x/login/generic_oauth"]).preset).toBe(OTHER);
  for (const address of ["javascript:x", "https://a/#b", "https://a/$(b)", "https://user@a", "home.lan"])
    expect(address).not.toMatch(ADDRESS_PATTERN);
});

test("special characters in the issuer stay data", () => {
  const issuer = "https://caveau.lan/v1/a;b/identity/oidc/provider/default";
  const connection = {
    address: ADDRESS,
    clientId: "app",
    clientSecret: "secret",
    issuer,
    authorizationEndpoint: "https://caveau.lan/authorize",
    caFile: "",
    upstream: 'http://a/"]',
    cookieSecret: "cookie",
  };
  const text = (name: string) => PRESETS.find((preset) => preset.name === name)?.configure?.(connection)[0]?.text;
  expect(text("grafana")).toContain(`token_url = """${issuer}/token"""\n`);
  expect(text("proxmox")).toContain(`--issuer-url '${issuer}' \\\n`);
  expect(text("oauth2-proxy")).toContain('upstreams = ["http://a/\\"]"]\n');
  expect(text("oauth2-proxy")).toContain('proxy_prefix = "/app/oauth2"\n');
});
