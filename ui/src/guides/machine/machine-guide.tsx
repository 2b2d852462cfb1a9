import { KeyRound } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Card } from "../../components/card";
import { EmptyState } from "../../components/empty-state";
import { QueryResult } from "../../components/query-result";
import { Steps } from "../../components/steps";
import { useQuery } from "../../components/use-query";
import type { GrantsByPath } from "../../identity/grants-api";
import { JoinCommands, SyncCommands } from "../../machines/commands";
import { machineHref } from "../../machines/machines-api";
import { ManifestsForm } from "../../machines/manifests";
import { listKvMounts, toKvMount } from "../../secrets/kv";
import { verbatim } from "../../translation";
import { DoneButton } from "../done-button";
import { AccessForm, NEW_GRANT } from "./access-form";
import { CiInstructions } from "./ci-instructions";
import { LoginForm, type MachineRole } from "./login-form";

const STEPS = [
  ["Access", "Choose the folders that the client may use."],
  ["Client", "Name the machine or CI job."],
  ["Connect", "Copy the commands or the workflow."],
] as const;

/** Guides the user through giving a machine or CI job access to KV secrets. */
export function MachineGuide(): JSX.Element {
  const query = useQuery(async () => (await listKvMounts()).map(toKvMount), []);
  const [drafts, setDrafts] = useState([NEW_GRANT]);
  const [grants, setGrants] = useState<GrantsByPath | null>(null);
  const [role, setRole] = useState<MachineRole | null>(null);
  return (
    <QueryResult query={query}>
      {(kvs) =>
        kvs.length ? (
          <>
            <Steps steps={STEPS} current={role ? 2 : grants ? 1 : 0} />
            {!grants ? (
              <Card title="Choose the secrets">
                <AccessForm kvs={kvs} drafts={drafts} onChange={setDrafts} onDone={setGrants} />
              </Card>
            ) : !role ? (
              <Card title="Name the client">
                <LoginForm grants={grants} onBack={() => setGrants(null)} onCreated={setRole} />
              </Card>
            ) : "code" in role ? (
              <Card title="Connect the machine">
                <p role="status">The machine {verbatim(role.name)} is ready.</p>
                <JoinCommands code={role.code} />
                <SyncCommands grants={grants} />
                <DoneButton href={machineHref(role.code)} />
              </Card>
            ) : "account" in role ? (
              <Card title="Connect the service account">
                <ManifestsForm machine={role.account} />
                <DoneButton href={machineHref(role.account)} />
              </Card>
            ) : (
              <Card title="Connect the CI job">
                <CiInstructions role={role} grants={grants} kvs={kvs} />
                <DoneButton />
              </Card>
            )}
          </>
        ) : (
          <EmptyState
            icon={KeyRound}
            title="There are no secrets yet"
            text="Store a secret on the Secrets page first."
          />
        )
      }
    </QueryResult>
  );
}
