// Generates the agent configuration and the CI workflows.

import { encodePath } from "../../api";
import { quoteHcl, quoteShell, quoteYaml } from "../../quoting";
import { CA_FILE, type ServerAccess } from "../server-access";
import { type CiBinding, ciMount } from "./machine-api";

/** The secret that the generated configuration reads. */
export interface ExampleSecret {
  /** The path to read, such as secret/data/shop/db. */
  apiPath: string;
  versioned: boolean;
}

const SECRET_FILE = "secret.json";

const indent = (text: string, spaces: number): string => text.replace(/^/gm, " ".repeat(spaces));
const joinLines = (...lines: (string | false)[]): string => lines.filter(Boolean).join("\n");

/** Return the configuration of an agent that logs in with an AppRole, and writes its token and `secret` to files. */
export function agentConfig({ address, namespace, caCertificate }: ServerAccess, secret?: ExampleSecret): string {
  const server = joinLines(
    `address = ${quoteHcl(address)}`,
    namespace && `namespace = ${quoteHcl(namespace)}`,
    caCertificate && `ca_cert = "${CA_FILE}"`,
  );
  const login = `vault {
${indent(server, 2)}
}

auto_auth {
  method "approle" {
    config = {
      role_id_file_path   = "role-id"
      secret_id_file_path = "secret-id"

      # Keep the secret ID, so that the agent can log in after a restart.
      remove_secret_id_file_after_reading = false
    }
  }

  sink "file" {
    config = {
      path = "token"
      mode = 0600
    }
  }
}
`;
  if (!secret) return login;
  // The path is quoted twice: as a string of the template language, which has JSON's escapes, and then as HCL.
  const fields = secret.versioned ? ".Data.data" : ".Data";
  const template = `{{ with secret ${JSON.stringify(secret.apiPath)} }}{{ ${fields} | toJSONPretty }}{{ end }}`;
  return `${login}
template {
  destination = "${SECRET_FILE}"
  perms       = "0600"
  contents    = ${quoteHcl(template)}
}
`;
}

/** Return the commands that run the agent once. */
export const agentTestCommands = (secret?: ExampleSecret): string =>
  joinLines(
    "chmod 600 secret-id",
    "caveau agent -config=agent.hcl -exit-after-auth",
    secret ? `cat ${SECRET_FILE}` : "ls -l token",
  );

/**
 * Return a shell script that logs in with the JWT in `$jwt`, and saves `secret` to a file.
 *
 * Tokens reach curl through standard input, because other processes can read its arguments. All paths are
 * percent-encoded, so they cannot contain `${{`, which GitHub would evaluate even within quotes.
 */
function ciScript(server: ServerAccess, name: string, secret?: ExampleSecret): string {
  const url = (path: string): string =>
    quoteShell(`${server.address}/v1/${encodePath((server.namespace && `${server.namespace}/`) + path)}`);
  const curl = `curl -sS --fail-with-body${server.caCertificate && ` --cacert ${CA_FILE}`}`;
  return joinLines(
    server.caCertificate && `echo ${quoteShell(server.caCertificate)} >${CA_FILE}`,
    `login=$(printf '{"role": "%s", "jwt": "%s"}' ${quoteShell(name)} "$jwt" |`,
    `  ${curl} --data @- ${url(`auth/${ciMount(name)}/login`)}) ||`,
    `  { echo "$login"; exit 1; }`,
    `token=$(printf %s "$login" | jq -r .auth.client_token)`,
    secret
      ? joinLines(
          `printf 'X-Vault-Token: %s' "$token" |`,
          `  ${curl} -H @- ${url(secret.apiPath)} |`,
          `  jq -e ${secret.versioned ? ".data.data" : ".data"} >${SECRET_FILE}`,
          `jq keys ${SECRET_FILE} # prints the names of the fields, but not their values`,
        )
      : `echo "Logged in."`,
  );
}

/** Return a GitHub Actions workflow that logs in and reads `secret`. */
export function githubWorkflow(
  server: ServerAccess,
  name: string,
  { branch, audience }: CiBinding,
  secret?: ExampleSecret,
): string {
  const script = joinLines(
    `jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,
    `  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${quoteShell(`&audience=${encodeURIComponent(audience)}`)} |`,
    `  jq -r .value)`,
    ciScript(server, name, secret),
  );
  return `on:
  push:${branch && `\n    branches: [${quoteYaml(branch)}]`}
  workflow_dispatch:
permissions:
  id-token: write
  contents: read
jobs:
  secrets:
    runs-on: ubuntu-latest
    steps:
      - shell: bash
        run: |
${indent(script, 10)}
`;
}

/** Return a GitLab CI job that logs in and reads `secret`. */
export function gitlabJob(
  server: ServerAccess,
  name: string,
  { branch, audience }: CiBinding,
  secret?: ExampleSecret,
): string {
  const rules = branch && `\n  rules:\n    - if: ${quoteYaml(`$CI_COMMIT_BRANCH == ${JSON.stringify(branch)}`)}`;
  return `read-secrets:
  image: alpine${rules}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${quoteYaml(audience)}
  before_script:
    - apk add curl jq
  script:
    - |
${indent(joinLines("jwt=$CAVEAU_ID_TOKEN", ciScript(server, name, secret)), 6)}
`;
}
