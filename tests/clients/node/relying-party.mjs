// A web application for one user, who logs in through an OIDC provider with the openid-client library.
// Arguments: port, issuer, client ID. The client secret is in the file "secret" of the working directory.

import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import * as oidc from "openid-client";

const [port, issuer, clientId] = process.argv.slice(2);
const address = `http://127.0.0.1:${port}`;
const authentication = oidc.ClientSecretBasic(readFileSync("secret", "utf8"));
const config = await oidc.discovery(new URL(issuer), clientId, undefined, authentication, {
  execute: [oidc.allowInsecureRequests, oidc.enableNonRepudiationChecks],
});

let checks, tokens;

async function describeUser(event) {
  const claims = tokens.claims();
  const { email } = await oidc.fetchUserInfo(config, tokens.access_token, claims.sub);
  return `${event}: ${claims.preferred_username}, ${email}, groups ${claims.groups.join("+")}.`;
}

// Each route returns a text to show, or a URL to redirect to.
const routes = {
  async "/login"(url) {
    checks = {
      pkceCodeVerifier: oidc.randomPKCECodeVerifier(),
      expectedState: oidc.randomState(),
      expectedNonce: oidc.randomNonce(),
    };
    return oidc.buildAuthorizationUrl(config, {
      redirect_uri: `${address}/callback`,
      scope: "openid profile email groups",
      code_challenge: await oidc.calculatePKCECodeChallenge(checks.pkceCodeVerifier),
      code_challenge_method: "S256",
      state: checks.expectedState,
      nonce: checks.expectedNonce,
      ...Object.fromEntries(url.searchParams),
    });
  },
  async "/callback"(url) {
    tokens = await oidc.authorizationCodeGrant(config, url, checks);
    return describeUser("Logged in");
  },
  async "/refresh"() {
    tokens = await oidc.refreshTokenGrant(config, tokens.refresh_token);
    return describeUser("Refreshed");
  },
  "/logout": () =>
    oidc.buildEndSessionUrl(config, {
      id_token_hint: tokens.id_token,
      post_logout_redirect_uri: `${address}/`,
      state: "goodbye",
    }),
  "/": (url) => `Home: ${url.searchParams.get("state")}.`,
};

createServer(async (request, response) => {
  const url = new URL(request.url, address);
  let result;
  try {
    result = (await routes[url.pathname]?.(url)) ?? "Not found.";
  } catch (error) {
    result = `Failed: ${error.error ?? error.stack}.`;
  }
  if (result instanceof URL) response.writeHead(302, { Location: result.href }).end();
  else response.writeHead(200, { "Content-Type": "text/plain", "Cache-Control": "no-store" }).end(result);
}).listen(Number(port), "127.0.0.1");
