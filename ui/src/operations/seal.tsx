import { Lock } from "lucide-preact";
import type { JSX } from "preact";
import { apiRequest, get } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { DescriptionList } from "../components/description-list";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import type { SealStatus } from "../dashboard/seal-status";
import { SEAL_PATH } from "./paths";
import { UnauthenticatedOperationsWarning } from "./unauthenticated-operations";

/** Shows the seal status and a button that seals the server. */
export function SealPage(): JSX.Element {
  const query = useQuery(async () => {
    const [status, may] = await Promise.all([get<SealStatus>("sys/seal-status"), fetchCapabilities(SEAL_PATH)]);
    return { status, maySeal: may(SEAL_PATH, "update", "sudo") };
  }, []);
  const seal = async (): Promise<void> => {
    await apiRequest("PUT", SEAL_PATH);
    location.reload();
  };
  return (
    <>
      <PageTitle
        text="Seal"
        description="A sealed server answers nobody. Its data is unreadable, even for whoever has the disk."
      />
      <UnauthenticatedOperationsWarning />
      <QueryResult query={query}>
        {({ status, maySeal }) => {
          const isShamir = !status.recovery_seal;
          const keyKind = isShamir ? "unseal key" : "recovery key";
          const requiredKeys = status.t === 1 ? `the ${keyKind}` : `${status.t} of the ${status.n} ${keyKind}s`;
          const unsealCondition = `somebody types ${requiredKeys}${isShamir ? "" : ", or restarts it"}`;
          return (
            <Card title="This server is unsealed" icon={Lock}>
              <DescriptionList
                items={[
                  ["Unsealed with", isShamir ? requiredKeys : `a key that the server has (${status.type})`],
                  ["Version", status.caveau_version],
                  ["Storage", status.storage_type],
                ]}
              />
              <p>
                Seal it at once if you think that somebody has broken in. All programs that need secrets stop working
                until {unsealCondition}.
              </p>
              {maySeal ? (
                <ConfirmButton
                  label="Seal the server"
                  question={`Nobody can use it then, until ${unsealCondition}.`}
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
