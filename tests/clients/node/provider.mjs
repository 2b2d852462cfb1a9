// An OpenID provider for one user, with the pages that its library has for development.
// Usage: node provider.mjs PORT [REDIRECT_URI...]
import Provider from "oidc-provider";

const port = Number(process.argv[2]);
const issuer = `http://127.0.0.1:${port}`;

const provider = new Provider(issuer, {
  clients: [
    {
      client_id: "caveau",
      client_secret: "the secret of caveau",
      grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
      redirect_uris: ["http://localhost:8250/oidc/callback", ...process.argv.slice(3)],
    },
    {
      client_id: "signed-userinfo",
      client_secret: "the secret of caveau",
      token_endpoint_auth_method: "client_secret_post",
      userinfo_signed_response_alg: "RS256",
      redirect_uris: ["http://localhost:8250/oidc/callback", ...process.argv.slice(3)],
    },
  ],
  claims: { openid: ["sub"], people: ["email", "groups"] },
  features: { deviceFlow: { enabled: true }, devInteractions: { enabled: true }, jwtUserinfo: { enabled: true } },
  findAccount: (_, id) => ({
    accountId: id,
    claims: () => ({ sub: id, email: `${id}@house.example`, groups: ["dev", "ops"] }),
  }),
});

provider.listen(port, "127.0.0.1", () => console.log(issuer));
