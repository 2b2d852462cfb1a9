import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { nullIfDenied } from "../../api";
import { Button } from "../../components/button";
import { QueryResult } from "../../components/query-result";
import { Select } from "../../components/select";
import { Snippet } from "../../components/snippet";
import { useQuery } from "../../components/use-query";
import type { GrantsByPath } from "../../identity/grants-api";
import { listReadableSecrets } from "../../machines/readable-secrets";
import type { KvMount } from "../../secrets/kv";
import { useServerAccess } from "../server-access";
import { type CiBinding, ciMount } from "./machine-api";
import { githubWorkflow, gitlabJob } from "./snippets";

interface Props {
  role: { name: string; ci: CiBinding };
  grants: GrantsByPath;
  kvs: KvMount[];
}

/** Shows the configuration with which the CI job logs in and reads a secret. */
export function CiInstructions({ role, grants, kvs }: Props): JSX.Element {
  const [server, serverOptions] = useServerAccess();
  const [selected, setSelected] = useState("");
  const query = useQuery(() => nullIfDenied(listReadableSecrets(grants)), [grants]);
  return (
    <QueryResult query={query}>
      {(secrets) => {
        const path = selected || secrets?.[0];
        const kv = kvs.find((mount) => path?.startsWith(mount.path));
        const secret =
          kv && path ? { apiPath: kv.apiPath("data", path.slice(kv.path.length)), versioned: kv.versioned } : undefined;
        return (
          <>
            <p role="status">
              The role {role.name} is ready. To change its access later, edit the grants of the entity{" "}
              {ciMount(role.name)} on the Users page.
            </p>
            {path ? (
              <Select
                label="Secret to read"
                value={path}
                options={(secrets ?? []).map((name) => [name, name])}
                onValueChange={setSelected}
              />
            ) : !secrets ? (
              <p class="quiet">You do not have permission to search the secrets, so this configuration only logs in.</p>
            ) : (
              <p class="quiet">
                No secret was found for the role to read, so this configuration only logs in. Store one in another tab,
                and then <Button label="Search again" onClick={query.reload} />
              </p>
            )}
            {serverOptions}
            {role.ci.platform === "github" ? (
              <Snippet
                label="secrets.yml"
                fileName="secrets.yml"
                text={githubWorkflow(server, role.name, role.ci, secret)}
              >
                Save this workflow in <code>.github/workflows/</code>, and push it to test the login. The runner must be
                able to reach this server.
              </Snippet>
            ) : (
              <Snippet label=".gitlab-ci.yml" text={gitlabJob(server, role.name, role.ci, secret)}>
                Add this job to <code>.gitlab-ci.yml</code>, and push it to test the login. The runner must be able to
                reach this server.
              </Snippet>
            )}
          </>
        );
      }}
    </QueryResult>
  );
}
