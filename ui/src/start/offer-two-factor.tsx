import { Smartphone } from "lucide-preact";
import type { JSX } from "preact";
import { ownStatus } from "../account/two-factor";
import { permissions } from "../may";
import { Card } from "../parts/card";
import { useLoaded } from "../parts/loaded";

const POLICY = "sys/policies/acl/new";

/** Offers two-factor authentication to administrators who do not have it. */
export function OfferTwoFactor(): JSX.Element | null {
  const offered = useLoaded(async () => {
    if (!(await permissions(POLICY))(POLICY, "update")) return false;
    const status = await ownStatus();
    return Boolean(status?.available && !status.enabled);
  }, []).value;
  return offered ? (
    <Card title="Protect your login" icon={Smartphone}>
      <p>You administer this server, so anyone who learns your password can read every secret.</p>
      <a class="button" href="#/account">
        Turn on two-factor authentication
      </a>
    </Card>
  ) : null;
}
