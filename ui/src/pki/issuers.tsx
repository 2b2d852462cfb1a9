import { Download, Plus, Stamp } from "lucide-preact";
import type { JSX } from "preact";
import { encodePath, get } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { saveTextAsFile } from "../components/download";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { RelativeTime } from "../components/relative-time";
import { showErrorToast } from "../components/toast";
import { type Issuer, listIssuers } from "./ca-api";
import { SetDefaultIssuerButton } from "./default-issuer";
import { NewCaForm } from "./new-ca-form";

/** Lists a PKI mount's issuers, with actions to create one, set the default and download a certificate. */
export function IssuersCard({ mount }: { mount: string }): JSX.Element {
  const path = encodePath(mount);
  const query = useQuery(async () => {
    const may = await fetchCapabilities(`${mount}root/generate/internal`, `${mount}config/issuers`);
    return {
      issuers: await listIssuers(mount),
      mayCreate: may(`${mount}root/generate/internal`, "update"),
      maySetDefault: may(`${mount}config/issuers`, "update"),
    };
  }, [mount]);
  const download = async ({ id, name }: Issuer): Promise<void> => {
    saveTextAsFile((await get<{ certificate: string }>(`${path}issuer/${id}/json`)).certificate, `${name}.pem`);
  };
  return (
    <QueryResult query={query}>
      {({ issuers, mayCreate, maySetDefault }) => (
        <Card
          title="Issuers"
          actions={
            mayCreate ? (
              <DialogButton label="New issuer" icon={Plus}>
                {(close) => <NewCaForm mount={mount} onCreated={close} />}
              </DialogButton>
            ) : null
          }
        >
          {issuers.length ? (
            <ul class="list">
              {issuers.map((issuer) => (
                <ListItem
                  key={issuer.id}
                  icon={Stamp}
                  name={issuer.name}
                  subtitle={
                    <>
                      {issuer.subject === issuer.name ? "" : issuer.subject}{" "}
                      {issuer.serial ? `Serial number: ${issuer.serial.slice(0, 11)}… ` : null}
                      {issuer.expiresAt ? (
                        <>
                          Expiry: <RelativeTime time={issuer.expiresAt} warn />
                        </>
                      ) : null}
                    </>
                  }
                >
                  {issuer.isDefault ? (
                    <Badge kind="good">default</Badge>
                  ) : maySetDefault ? (
                    <SetDefaultIssuerButton
                      mount={mount}
                      issuer={issuer}
                      current={issuers.find(({ isDefault }) => isDefault)}
                    />
                  ) : null}
                  <Button
                    label={`Download the certificate of ${issuer.name}`}
                    icon={Download}
                    iconOnly
                    kind="bare"
                    onClick={() => void download(issuer).catch(showErrorToast)}
                  />
                </ListItem>
              ))}
            </ul>
          ) : (
            <p class="quiet">No issuers yet. Create an issuer to sign certificates.</p>
          )}
        </Card>
      )}
    </QueryResult>
  );
}
