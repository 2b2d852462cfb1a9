// The commands that a machine's host runs.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { RelativeTime } from "../components/relative-time";
import { Select } from "../components/select";
import { Snippet } from "../components/snippet";
import { useQuery } from "../components/use-query";
import type { GrantsByPath } from "../identity/grants-api";
import { isLoopbackUrl } from "../origin";
import { quoteShell } from "../quoting";
import { verbatim } from "../translation";
import type { JoinCode } from "./machines-api";
import { listReadableSecrets } from "./readable-secrets";

export function JoinCommands({ code }: { code: JoinCode }): JSX.Element {
  return (
    <>
      <Snippet label="Join command" text="caveau machine join">
        Run this command on the host, as the user that starts the services. To install the client there, copy the file
        that <code>caveau write-client</code> writes.{" "}
        {isLoopbackUrl(code.address) ? (
          <>
            The address {code.address} works only on this computer. On another host, add <code>-address=URL</code>.
          </>
        ) : code.address.startsWith("http:") ? (
          <>
            This server does not use TLS. If the network is encrypted, add <code>-allow-http</code>.
          </>
        ) : null}
      </Snippet>
      <Snippet label="Join code" text={code.join_code} secrets={[code.join_code]}>
        Paste this code at the prompt. It works once, and expires <RelativeTime time={code.expire_time} />.
      </Snippet>
    </>
  );
}

/** Shows the commands that give a project or a job one of the secrets that the grants allow reading. */
export function SyncCommands({ grants }: { grants: GrantsByPath }): JSX.Element | null {
  const [selected, setSelected] = useState("");
  const secrets = useQuery(() => listReadableSecrets(grants), [grants]).value;
  if (!secrets) return null;
  const path = secrets.includes(selected) ? selected : (secrets[0] ?? "PATH");
  return (
    <>
      {secrets.length > 1 ? (
        <Select
          label="Secret to read"
          value={path}
          options={secrets.map((secret) => [secret, verbatim(secret)])}
          onValueChange={setSelected}
        />
      ) : null}
      <Snippet label="Project command" text={`caveau sync add ${quoteShell(path)}`}>
        {secrets.length ? null : "Replace PATH with the path of a secret. "}
        Run this command once in the directory of your Compose project. It writes the secret's fields to{" "}
        <code>.env</code>, unencrypted. Then use Compose as always.
      </Snippet>
      <Snippet label="Install command" text="caveau sync install">
        Run this command once on the host, to keep the files of all projects current.
      </Snippet>
      <Snippet label="Job command" text={`caveau exec -secret=${quoteShell(path)} -- COMMAND`}>
        For a job such as a backup, this command passes the fields as environment variables instead.
      </Snippet>
    </>
  );
}
