import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, listKeys, nullIfDenied } from "../api";
import { Card } from "../components/card";
import { QueryResult } from "../components/query-result";
import { Steps } from "../components/steps";
import { useQuery } from "../components/use-query";
import { listRoles } from "./ca-api";
import { NewCaForm } from "./new-ca-form";
import { NewCertificateForm } from "./new-certificate";
import { RoleForm } from "./role-form";
import { TrustInstructions } from "./trust-instructions";

const STEPS = [
  ["Certificate authority", "The CA signs your certificates, and your devices trust it."],
  ["Role", "The role defines which certificates can be issued."],
  ["Certificate", "Issue one for a server, such as your NAS or router."],
] as const;

interface Props {
  /** A PKI mount that lacks an issuer or a role. If omitted, the first step creates the mount. */
  mount?: string;
  /** The domain to suggest for the CA and the role. */
  domain?: string;
  /** Called when the user leaves the wizard. */
  onDone: () => void;
}

/** Return whether to show the wizard, and a function that closes it. It stays after its own steps have met the need. */
export function useSetupWizard(isNeeded: boolean): [boolean, () => void] {
  const [isOpen, setIsOpen] = useState(false);
  if (isNeeded && !isOpen) setIsOpen(true);
  return [isNeeded || isOpen, () => setIsOpen(false)];
}

/** Guides the user through creating a CA, a role and a certificate, starting at the first that is missing. */
export function PkiSetupWizard({ mount: initialMount, domain: initialDomain = "", onDone }: Props): JSX.Element {
  const [mount, setMount] = useState(initialMount);
  const [domain, setDomain] = useState(initialDomain);
  const [issued, setIssued] = useState(false);
  const query = useQuery(async () => {
    if (!mount) return { step: 0, roles: [] };
    const [issuers, roles] = await Promise.all([
      listKeys(`${encodePath(mount)}issuers`),
      listKeys(`${encodePath(mount)}roles`),
    ]);
    // The host name example must match the role, whose domains can differ from the CA's. The user may be allowed to
    // list roles but not to read them, and the form then uses its default example.
    const roleDetails = roles.length ? await nullIfDenied(listRoles(mount)) : null;
    const exampleDomain = roleDetails?.[0]?.allowed_domains[0];
    return { step: !issuers.length ? 0 : !roles.length ? 1 : 2, roles, exampleDomain };
  }, [mount]);
  return (
    <QueryResult query={query}>
      {({ step, roles, exampleDomain }) => (
        <>
          <Steps steps={STEPS} current={step} />
          {step === 0 ? (
            <Card title="Create a certificate authority (CA)">
              <NewCaForm
                mount={mount}
                domain={domain}
                onCreated={(path, domain) => {
                  setDomain(domain);
                  setMount(path);
                }}
              />
            </Card>
          ) : step === 1 ? (
            <Card title="Create a role">
              <RoleForm mount={mount ?? ""} domain={domain} />
            </Card>
          ) : (
            <>
              <Card title="Issue a certificate">
                <NewCertificateForm
                  mount={mount ?? ""}
                  roles={roles}
                  domain={exampleDomain}
                  onCreated={() => setIssued(true)}
                  onDone={onDone}
                />
              </Card>
              {issued ? (
                <Card title="Trust the CA on your devices">
                  <TrustInstructions mount={mount ?? ""} />
                </Card>
              ) : null}
            </>
          )}
        </>
      )}
    </QueryResult>
  );
}
