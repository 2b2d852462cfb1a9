// The files that start a Docker Compose project with its secrets at boot.

import type { JSX } from "preact";
import { Snippet } from "../../components/snippet";
import { quoteShell } from "../../quoting";
import { ENV_FILE } from "./snippets";

const COMPOSE_FILE = `services:
  app:
    image: nginx:alpine
    restart: unless-stopped
    env_file: ${ENV_FILE}
`;

// The shell fills in the user, the directory and the path of caveau. The unit does not run as root, because the user
// can change all of its files. If the server is down, the agent times out, and systemd tries again.
const unitCommand = (unit: string): string => `cat >${unit} <<EOF
[Unit]
Description=Docker Compose with secrets from Caveau
Wants=network-online.target docker.service
After=network-online.target docker.service caveau.service

[Service]
User=$(id -un)
WorkingDirectory=$PWD
ExecStartPre="$(command -v caveau)" agent -config=agent.hcl -exit-after-auth
ExecStart=/usr/bin/env docker compose up -d
RemainAfterExit=yes
Restart=on-failure
RestartSec=15

[Install]
WantedBy=multi-user.target
EOF`;

/** Shows a Compose file that reads the agent's output, and a systemd unit that is named after the role. */
export function ComposeService({ roleName }: { roleName: string }): JSX.Element {
  const unit = quoteShell(`compose-${roleName}.service`);
  return (
    <>
      <h3>Start the service at boot</h3>
      <Snippet label="compose.yaml" fileName="compose.yaml" text={COMPOSE_FILE}>
        Add the <code>env_file</code> line to your own service, or try this example. Each field of the secret becomes an
        environment variable. To rename or add a variable, edit its line in <code>agent.hcl</code>.
      </Snippet>
      <Snippet label="Unit command" text={unitCommand(unit)}>
        Run this command in the same directory, as root or as a user who may run <code>docker</code>.
      </Snippet>
      <Snippet
        label="Start commands"
        text={`sudo install -m 644 ${unit} /etc/systemd/system/\nsudo systemctl enable --now ${unit}`}
      >
        The service now gets its secrets at every boot. After you change the secret, run{" "}
        <code>sudo systemctl restart {unit}</code>.
      </Snippet>
    </>
  );
}
