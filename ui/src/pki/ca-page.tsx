import type { JSX } from "preact";
import { Breadcrumbs } from "../components/breadcrumbs";
import { Card } from "../components/card";
import { PageTitle } from "../components/page-title";
import { AcmeCard } from "./acme";
import { IssuersCard } from "./issuers";
import { RolesCard } from "./roles";
import { TrustInstructions } from "./trust-instructions";

/** Renders a PKI mount's issuers, roles, ACME settings and trust instructions. `path` is the mount path. */
export function CaPage({ path: mount }: { path: string }): JSX.Element {
  return (
    <>
      <Breadcrumbs links={[["#/certificates", "Certificates"]]} />
      <PageTitle
        text={mount}
        description="Issuers sign certificates. Roles define which certificates users and applications can request."
      />
      <IssuersCard mount={mount} />
      <RolesCard mount={mount} />
      <AcmeCard mount={mount} />
      <Card title="Trust the CA on your devices">
        <TrustInstructions mount={mount} />
      </Card>
    </>
  );
}
