import { KeyRound } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Card } from "../../components/card";
import { EmptyState } from "../../components/empty-state";
import { QueryResult } from "../../components/query-result";
import { Steps } from "../../components/steps";
import { useQuery } from "../../components/use-query";
import type { GrantsByPath } from "../../identity/grants-api";
import { listKvMounts, toKvMount } from "../../secrets/kv";
import { DoneButton } from "../done-button";
import { AccessForm, NEW_GRANT } from "./access-form";
import { Instructions } from "./instructions";
import { LoginForm, type MachineRole } from "./login-form";

const STEPS = [
  ["Access", "Choose the folders that the client may use."],
  ["Role", "The role defines how the client logs in."],
  ["Connect", "Copy the configuration, and test it."],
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
              <Card title="Create a role">
                <LoginForm grants={grants} onBack={() => setGrants(null)} onCreated={setRole} />
              </Card>
            ) : (
              <Card title={"appRole" in role ? "Connect the machine" : "Connect the CI job"}>
                <Instructions role={role} grants={grants} kvs={kvs} />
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
