import { BadgeCheck } from "lucide-preact";
import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { EmptyState } from "../components/empty-state";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { listMounts } from "../engines/mounts";
import { navigate } from "../router";
import { IssuedCertificates } from "./issued-certificates";
import { PkiSetupWizard, useSetupWizard } from "./setup-wizard";

const PKI_MOUNT_PATH = "sys/mounts/pki";

/** Lists the certificates of every PKI mount, or shows the setup wizard if there is no mount. */
export function CertificatesPage(): JSX.Element {
  const query = useQuery(async () => {
    const [pkiMounts, may] = await Promise.all([listMounts("secret", "pki"), fetchCapabilities(PKI_MOUNT_PATH)]);
    return { pkiMounts, mayEnable: may(PKI_MOUNT_PATH, "update") };
  }, []);
  const [showsWizard, closeWizard] = useSetupWizard(query.value?.pkiMounts.length === 0 && query.value.mayEnable);
  return (
    <>
      <PageTitle
        text="Certificates"
        description="Issue certificates for your servers and devices from your own certificate authority (CA)."
      />
      <QueryResult query={query}>
        {({ pkiMounts }) =>
          showsWizard ? (
            <PkiSetupWizard onDone={closeWizard} />
          ) : pkiMounts.length ? (
            pkiMounts.map(({ path }) => <IssuedCertificates key={path} mount={path} />)
          ) : (
            <EmptyState
              icon={BadgeCheck}
              title="You do not have access to any certificates"
              text="Ask an administrator to give you access or to create a CA."
            />
          )
        }
      </QueryResult>
    </>
  );
}

/** Creates a CA for the domain `path`. It gets its own mount, so that the existing default issuer stays in use. */
export function NewAuthorityPage({ path: domain }: { path: string }): JSX.Element {
  const mount = `pki-${domain.replace(/[^a-z0-9]+/g, "-")}/`;
  return (
    <>
      <PageTitle
        text={`Certificates for ${domain}`}
        description="Your existing CA and its certificates stay unchanged."
      />
      <PkiSetupWizard mount={mount} domain={domain} onDone={() => navigate("certificates")} />
    </>
  );
}
