import { Smartphone } from "lucide-preact";
import type { JSX } from "preact";
import { fetchOwnMfaStatus } from "../account/mfa-api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { useQuery } from "../components/use-query";

const POLICY_PATH = "sys/policies/acl/new";

/** Offers two-factor authentication to administrators who do not have it. */
export function MfaPromptCard(): JSX.Element | null {
  const offered = useQuery(async () => {
    if (!(await fetchCapabilities(POLICY_PATH))(POLICY_PATH, "update")) return false;
    const status = await fetchOwnMfaStatus();
    return Boolean(status?.available && !status.enabled && !status.passkey_only);
  }, []).value;
  return offered ? (
    <Card title="Protect your account" icon={Smartphone}>
      <p>You administer this server, so anyone who learns your password can read every secret.</p>
      <a class="button" href="#/account">
        Turn on two-factor authentication
      </a>
    </Card>
  ) : null;
}
