import { Lock } from "lucide-preact";
import type { JSX } from "preact";
import { ask, get } from "../api";
import { permissions } from "../may";
import { Card } from "../parts/card";
import { Facts } from "../parts/facts";
import { Loaded, useLoaded } from "../parts/loaded";
import { Risky } from "../parts/risky";
import { Title } from "../parts/title";
import type { SealStatus } from "../start/status";
import { OpenOperations } from "./open-operations";
import { SEAL } from "./paths";

/** Closes the server, so that nobody can read anything until it is unsealed. */
export function Seal(): JSX.Element {
  const found = useLoaded(async () => {
    const [status, may] = await Promise.all([get<SealStatus>("sys/seal-status"), permissions(SEAL)]);
    return { status, mayClose: may(SEAL, "update", "sudo") };
  }, []);
  const close = async (): Promise<void> => {
    await ask("PUT", SEAL);
    location.reload();
  };
  return (
    <>
      <Title
        text="Seal"
        about="A sealed server answers nobody. Its data is unreadable, even for whoever has the disk."
      />
      <OpenOperations />
      <Loaded of={found}>
        {({ status, mayClose }) => {
          const byHand = !status.recovery_seal;
          const kind = byHand ? "unseal key" : "recovery key";
          const keys = status.t === 1 ? `the ${kind}` : `${status.t} of the ${status.n} ${kind}s`;
          const opened = `somebody types ${keys}${byHand ? "" : ", or restarts it"}`;
          return (
            <Card title="This server is unsealed" icon={Lock}>
              <Facts
                of={[
                  ["Unsealed with", byHand ? keys : `a key that the server has (${status.type})`],
                  ["Version", status.caveau_version],
                  ["Storage", status.storage_type],
                ]}
              />
              <p>
                Seal it at once if you think that somebody has broken in. All programs that need secrets stop working
                until {opened}.
              </p>
              {mayClose ? (
                <Risky label="Seal the server" question={`Nobody can use it then, until ${opened}.`} action={close} />
              ) : null}
            </Card>
          );
        }}
      </Loaded>
    </>
  );
}
