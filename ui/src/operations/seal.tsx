import { Lock } from "lucide-preact";
import type { JSX } from "preact";
import { apiRequest, get, nullOnStatus } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { DescriptionList } from "../components/description-list";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import type { SealStatus } from "../dashboard/seal-status";
import { SEAL_PATH } from "./paths";

/** Check whether other nodes may be serving the same data. Null if the user cannot list them. */
async function hasOtherNodes(): Promise<boolean | null> {
  if (!(await get<{ ha_enabled: boolean }>("sys/leader")).ha_enabled) return false;
  const status = await nullOnStatus(get<{ nodes: unknown[] }>("sys/ha-status"), 403, 404, 503);
  return status && status.nodes.length !== 1;
}

/** Shows the seal status and a button that seals the server. */
export function SealPage(): JSX.Element {
  const query = useQuery(async () => {
    const [status, may, isCluster] = await Promise.all([
      get<SealStatus>("sys/seal-status"),
      fetchCapabilities(SEAL_PATH),
      hasOtherNodes(),
    ]);
    return { status, isCluster, maySeal: may(SEAL_PATH, "update", "sudo") };
  }, []);
  const seal = async (): Promise<void> => {
    await apiRequest("PUT", SEAL_PATH);
    location.reload();
  };
  return (
    <>
      <PageTitle
        text="Seal"
        description="A sealed server does not serve requests. Its data stays encrypted, even for someone with access to the disk."
      />
      <QueryResult query={query}>
        {({ status, isCluster, maySeal }) => {
          const isShamir = !status.recovery_seal;
          const keyKind = isShamir ? "unseal key" : "recovery key";
          const requiredKeys = status.t === 1 ? `the ${keyKind}` : `${status.t} of the ${status.n} ${keyKind}s`;
          const unsealCondition = `someone enters ${requiredKeys}${isShamir ? "" : " or restarts the server"}`;
          return (
            <Card title="This server is unsealed" icon={Lock}>
              <DescriptionList
                items={[
                  ["Unsealed with", isShamir ? requiredKeys : `auto-unseal (${status.type})`],
                  ["Version", status.caveau_version],
                  ["Storage", status.storage_type],
                ]}
              />
              {!maySeal ? (
                <p>You do not have permission to seal the server.</p>
              ) : isCluster === null ? (
                <p>
                  <strong>This seals only the node that receives the request.</strong> You cannot list the nodes. If
                  there are others, they keep serving secrets until you seal each at its own address.
                </p>
              ) : isCluster ? (
                <p>
                  <strong>This seals only the node that receives the request.</strong> The other nodes of the cluster
                  keep serving secrets. If you suspect a breach, seal each node at its own address, or stop its process.
                </p>
              ) : (
                <p>
                  Seal the server immediately if you suspect a breach. Applications will not be able to get secrets
                  until {unsealCondition}.
                </p>
              )}
              {maySeal ? (
                <ConfirmButton
                  label={isCluster !== false ? "Seal this node" : "Seal the server"}
                  question={
                    isCluster !== false
                      ? `This node will be unavailable until ${unsealCondition}. ${isCluster ? "The" : "Any"} other nodes stay unsealed.`
                      : `The server will be unavailable until ${unsealCondition}.`
                  }
                  action={seal}
                />
              ) : null}
            </Card>
          );
        }}
      </QueryResult>
    </>
  );
}
