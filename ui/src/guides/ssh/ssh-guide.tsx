import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Card } from "../../components/card";
import { Field } from "../../components/field";
import { Snippet } from "../../components/snippet";
import { Steps } from "../../components/steps";
import { quoteShell } from "../../quoting";
import { DoneButton } from "../done-button";
import { RoleAccessCard } from "../role-access";
import { CA_FILE, exportCommand, useServerAccess } from "../server-access";
import { type SshCa, SshCaForm } from "./ca-form";
import { type SshRole, SshRoleForm } from "./role-form";

const STEPS = [
  ["CA", "Your hosts trust one certificate authority."],
  ["Role", "The role defines which accounts a certificate is valid for."],
  ["Connect", "Configure a host, choose who may log in, and test it."],
] as const;

/** An absolute path without special characters, because quoting in sshd_config differs between OpenSSH versions. */
const KEY_FILE_PATH = /^(\/[\w.@+-]+)+$/;
/** A host name or IP address. */
const HOST = /^[\w:][\w.:-]*$/;

/** Guides the user through creating an SSH CA and a role, and logging in to a host with a certificate. */
export function SshGuide(): JSX.Element {
  const [ca, setCa] = useState<SshCa | null>(null);
  const [role, setRole] = useState<SshRole | null>(null);
  return (
    <>
      <Steps steps={STEPS} current={role ? 2 : ca ? 1 : 0} />
      {!ca ? (
        <Card title="Create a certificate authority (CA)">
          <SshCaForm onDone={setCa} />
        </Card>
      ) : !role ? (
        <Card title="Create a role">
          <SshRoleForm mount={ca.mount} onCreated={setRole} />
        </Card>
      ) : (
        <>
          <HostInstructions ca={ca} />
          <RoleAccessCard
            mount={ca.mount}
            role={role.name}
            rule={{ path: `${ca.mount}/sign/${role.name}`, capability: "update" }}
          />
          <LoginInstructions mount={ca.mount} role={role} />
          <DoneButton />
        </>
      )}
    </>
  );
}

/** Shows how to make sshd trust the CA. */
function HostInstructions({ ca }: { ca: SshCa }): JSX.Element {
  const [keyFile, setKeyFile] = useState("/etc/ssh/caveau.pub");
  return (
    <Card title="Configure each host">
      <Field label="File for the CA's public key" value={keyFile} onValueChange={setKeyFile} />
      {KEY_FILE_PATH.test(keyFile) ? (
        <>
          <Snippet
            label="Command that adds the key"
            text={`printf '\\n%s\\n' ${quoteShell(ca.publicKey)} >>${quoteShell(keyFile)}`}
          >
            Run this command as root. It keeps any keys that are already in the file.
          </Snippet>
          <Snippet label="sshd_config" text={`TrustedUserCAKeys ${keyFile}\n`}>
            Add this line at the top of <code>/etc/ssh/sshd_config</code>. If the file already has a{" "}
            <code>TrustedUserCAKeys</code> line, keep that line and enter its path above, because sshd uses only one
            such file.
          </Snippet>
          <Snippet
            label="Command that reloads sshd"
            text="sshd -t && { systemctl reload ssh || systemctl reload sshd; }"
          >
            Existing SSH keys and passwords keep working.
          </Snippet>
        </>
      ) : (
        <p class="problem" role="alert">
          Enter an absolute path without spaces or special characters.
        </p>
      )}
    </Card>
  );
}

/** Shows the commands that get a certificate and log in to a host. */
function LoginInstructions({ mount, role }: { mount: string; role: SshRole }): JSX.Element {
  const [server, serverOptions] = useServerAccess();
  const [input, setInput] = useState("");
  const host = input.trim() || "nas.home.lan";
  const login = [
    "caveau",
    "ssh",
    "-mode=ca",
    `-mount-point=${quoteShell(mount)}`,
    `-role=${role.name}`,
    quoteShell(`${role.defaultUser}@${host}`),
  ];
  return (
    <Card title="Log in">
      <Field label="Host" placeholder="nas.home.lan" value={input} onValueChange={setInput} />
      {serverOptions}
      {server.caCertificate ? (
        <Snippet label={CA_FILE} fileName={CA_FILE} text={server.caCertificate} hideText />
      ) : null}
      {HOST.test(host) ? (
        <Snippet label="Login commands" text={`${exportCommand(server)}\n${login.join(" ")}`}>
          Run these commands on your computer. You need a token from <code>caveau login</code>, and a key pair from{" "}
          <code>ssh-keygen -t ed25519</code>.
        </Snippet>
      ) : (
        <p class="problem" role="alert">
          Enter a host name or an IP address.
        </p>
      )}
    </Card>
  );
}
