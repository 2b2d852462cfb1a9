import { BadgeCheck, Ban, Download, Plus, Smartphone } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, get, hasStatus, listKeys, listWithInfo, nullIfDenied, post } from "../api";
import { fetchAclRules, fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { ConfirmButton } from "../components/confirm-button";
import { DialogButton } from "../components/dialog-button";
import { saveTextAsFile } from "../components/download";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { RelativeTime } from "../components/relative-time";
import { showErrorToast, showToast } from "../components/toast";
import { VirtualList } from "../components/virtual-list";
import { secondsUntil } from "../format";
import { fetchServerSerials } from "../identity/trust-notice";
import { routeHref } from "../router";
import { session } from "../session";
import { DEVICE_ROLE, summarizeRole } from "./ca-api";
import { type Certificate, listCertificates, MAX_CERTIFICATES } from "./certificates-api";
import { DeviceCertificateForm } from "./device-certificate";
import { NewCertificateForm } from "./new-certificate";
import { PkiSetupWizard, useSetupWizard } from "./setup-wizard";

const isRevokedOrExpired = ({ revoked, notAfter }: Certificate): boolean => !!revoked || secondsUntil(notAfter) <= 0;

/** Derive role names from the token's rules for `issue/ROLE`, for users who cannot list roles. */
async function rolesFromAclRules(mount: string): Promise<string[]> {
  const prefix = `${mount}issue/`;
  const rules = (await fetchAclRules()).filter(({ path, isPrefix }) => !isPrefix && path.startsWith(prefix));
  return rules.map(({ path }) => path.slice(prefix.length));
}

/** Fetch a mount's leaf certificates, the roles that the token can issue with, and its related capabilities. */
async function fetchMountOverview(mount: string) {
  const path = encodePath(mount);
  const [listResult, may, issuers, listedRoles, serverSerials] = await Promise.all([
    listCertificates(mount).catch((error: Error) => {
      if (hasStatus(error, 403)) return error;
      throw error;
    }),
    fetchCapabilities(
      `${mount}revoke`,
      `${mount}roles/new`,
      `${mount}root/generate/internal`,
      `${mount}issue/${DEVICE_ROLE}`,
    ),
    nullIfDenied(listWithInfo<{ serial_number: string }>(`${path}issuers`)),
    nullIfDenied(listKeys(`${path}roles`)),
    session.namespace ? [] : fetchServerSerials(mount),
  ]);
  const roles = listedRoles ?? (await rolesFromAclRules(mount));
  const mayIssue = roles.length
    ? await fetchCapabilities(...roles.map((role) => `${mount}issue/${role}`))
    : () => false;
  const usableRoles = roles.filter((role) => mayIssue(`${mount}issue/${role}`, "update"));
  if (listResult instanceof Error && !usableRoles.length) throw listResult;
  const mayReadRole = await fetchCapabilities(...usableRoles.map((role) => `${mount}roles/${role}`));
  const summaries = await Promise.all(
    usableRoles.map((role) => summarizeRole(mount, role, mayReadRole(`${mount}roles/${role}`, "read"))),
  );
  const certificates = listResult instanceof Error ? null : listResult;
  const issuerSerials = Object.values(issuers?.key_info ?? {}).map((issuer) => issuer.serial_number);
  return {
    // Not by its names, which a certificate of someone else can have too.
    isOwn: ({ serial }: Certificate) => serverSerials.some((own) => own === serial),
    certificates: (certificates ?? []).filter(({ serial }) => !issuerSerials.includes(serial)),
    mayList: certificates !== null,
    isTruncated: (certificates?.length ?? 0) >= MAX_CERTIFICATES,
    mayRevoke: may(`${mount}revoke`, "update"),
    // The first one is the default for a server's certificate.
    roles: summaries.sort((a, b) => Number(a.isForDevices) - Number(b.isForDevices)),
    mayIssueForDevices:
      summaries.some(({ isForDevices }) => isForDevices) ||
      (may(`${mount}roles/new`, "create") && may(`${mount}issue/${DEVICE_ROLE}`, "update")),
    /** Whether an issuer or a role is missing and the user may create it. */
    incomplete:
      (issuers?.keys.length === 0 && may(`${mount}root/generate/internal`, "update")) ||
      (listedRoles?.length === 0 && may(`${mount}roles/new`, "create")),
  };
}

/** Lists the certificates of a PKI mount, with actions to issue, download and revoke. */
export function IssuedCertificates({ mount }: { mount: string }): JSX.Element {
  const [showInactive, setShowInactive] = useState(false);
  const query = useQuery(() => fetchMountOverview(mount), [mount]);
  const [showsWizard, closeWizard] = useSetupWizard(Boolean(query.value?.incomplete));
  const download = async ({ serial, name }: Certificate): Promise<void> => {
    saveTextAsFile(
      (await get<{ certificate: string }>(`${encodePath(mount)}cert/${serial}`)).certificate,
      `${name}.pem`,
    );
  };
  const revoke = async ({ serial, name }: Certificate): Promise<void> => {
    await post(`${encodePath(mount)}revoke`, { serial_number: serial });
    showToast(`Certificate for ${name} revoked.`);
  };
  return (
    <QueryResult query={query}>
      {({ isOwn, certificates, mayList, isTruncated, mayRevoke, roles, mayIssueForDevices }) => {
        const visible = showInactive
          ? certificates
          : certificates.filter((certificate) => !isRevokedOrExpired(certificate));
        return (
          <Card
            title={mount}
            actions={
              <>
                <a class="button" href={routeHref("authority", mount)}>
                  CA and roles
                </a>
                {mayIssueForDevices && !showsWizard ? (
                  <DialogButton label="New device certificate" icon={Smartphone}>
                    {(close) => <DeviceCertificateForm mount={mount} roles={roles} onDone={close} />}
                  </DialogButton>
                ) : null}
                {roles.length && !showsWizard ? (
                  <DialogButton label="New certificate" icon={Plus} kind="main">
                    {(close) => (
                      <NewCertificateForm mount={mount} roles={roles.map(({ name }) => name)} onDone={close} />
                    )}
                  </DialogButton>
                ) : null}
              </>
            }
          >
            {showsWizard ? <PkiSetupWizard mount={mount} onDone={closeWizard} /> : null}
            {certificates.some(({ revoked }) => revoked === null) ? (
              <p role="status">
                Some of these certificates may be revoked. Showing which needs the list capability on{" "}
                <code>{mount}certs/revoked</code>.
              </p>
            ) : null}
            {isTruncated ? (
              <p role="status">
                This list has only {MAX_CERTIFICATES} of the certificates. To remove expired ones, run{" "}
                <code>caveau write {mount}tidy tidy_cert_store=true</code>.
              </p>
            ) : null}
            {certificates.some(isRevokedOrExpired) ? (
              <Checkbox
                label="Show expired and revoked certificates"
                checked={showInactive}
                onChange={setShowInactive}
              />
            ) : null}
            {visible.length ? (
              <SearchableList
                label={`Search the certificates in ${mount}`}
                items={visible}
                textOf={({ names, serial }) => `${names.join(" ")} ${serial}`}
              >
                {(matches) => (
                  <VirtualList label={`Certificates in ${mount}`} items={matches}>
                    {(certificate, attributes) => (
                      <ListItem
                        icon={BadgeCheck}
                        name={isOwn(certificate) ? "This server" : certificate.name}
                        isTranslatable={isOwn(certificate)}
                        subtitle={isOwn(certificate) ? "Renewed automatically before it expires" : certificate.serial}
                        {...attributes}
                      >
                        <Badge kind={certificate.revoked ? "bad" : undefined}>
                          {certificate.revoked ? "revoked" : <RelativeTime time={certificate.notAfter} warn />}
                        </Badge>
                        <Button
                          label={`Download the certificate for ${certificate.name}`}
                          icon={Download}
                          iconOnly
                          kind="bare"
                          onClick={() => void download(certificate).catch(showErrorToast)}
                        />
                        {mayRevoke && !isOwn(certificate) && !isRevokedOrExpired(certificate) ? (
                          <ConfirmButton
                            label="Revoke"
                            icon={Ban}
                            question={`Revoke the certificate for ${certificate.name}? This cannot be undone.`}
                            action={() => revoke(certificate)}
                          />
                        ) : null}
                      </ListItem>
                    )}
                  </VirtualList>
                )}
              </SearchableList>
            ) : showsWizard ? null : (
              <p class="quiet">
                {mayList
                  ? "No valid certificates."
                  : "You can issue certificates here, but you do not have permission to list them. Keep the files that you download."}
              </p>
            )}
          </Card>
        );
      }}
    </QueryResult>
  );
}
