import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, hasStatus, nullOnStatus, post } from "../api";
import { Button } from "../components/button";
import { DownloadLink } from "../components/download";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { useShownOnce } from "../components/shown-once";
import { parseHostName, parseNameList } from "../format";
import { isIpAddress, readRole } from "./ca-api";
import { ForbiddenDomainNotice } from "./forbidden-domain";
import { fetchPermittedDomains, isPermitted, suggestCaDomain } from "./name-constraints";

export interface IssueResponse {
  certificate: string;
  private_key: string;
  ca_chain?: string[];
}

interface CertificateFiles {
  name: string;
  chain: string;
  key: string;
}

export const toCertificateFiles = (name: string, response: IssueResponse): CertificateFiles => ({
  name,
  chain: [response.certificate, ...(response.ca_chain ?? [])].join("\n"),
  key: response.private_key,
});

interface Props {
  mount: string;
  roles: string[];
  domain?: string;
  onCreated?: () => void;
  /** Called when the user is finished. If omitted, the form offers to issue another certificate. */
  onDone?: () => void;
}

/** Issues a certificate with a new private key, and offers both for download. */
export function NewCertificateForm({ mount, roles, domain = "home.lan", onCreated, onDone }: Props): JSX.Element {
  const [role, setRole] = useState(roles[0] ?? "");
  const [name, setName] = useState("");
  const [addresses, setAddresses] = useState("");
  const [ttl, setTtl] = useState("");
  const [files, setFiles] = useState<CertificateFiles | null>(null);
  const [forbidden, setForbidden] = useState<{ domain: string; permitted: string[] } | null>(null);
  const explainRejection = async (error: unknown): Promise<never> => {
    const permitted = hasStatus(error, 400) ? await fetchPermittedDomains(mount) : [];
    const host = parseHostName(name).toLowerCase();
    if (host.includes(".") && !isIpAddress(host) && !isPermitted(host, permitted)) {
      const settings = await nullOnStatus(readRole(mount, role), 403, 404);
      setForbidden({ domain: suggestCaDomain(host, settings?.allowed_domains ?? []), permitted });
    }
    throw error;
  };
  const create = async (): Promise<void> => {
    setForbidden(null);
    const response = await post<IssueResponse>(`${encodePath(mount)}issue/${encodeURIComponent(role)}`, {
      common_name: parseHostName(name),
      ip_sans: parseNameList(addresses),
      ...(ttl ? { ttl } : {}),
    }).catch(explainRejection);
    setFiles(toCertificateFiles(parseHostName(name), response));
    onCreated?.();
  };
  if (files) return <CertificateDownloads files={files} onDone={onDone} onRestart={() => setFiles(null)} />;
  return (
    <Form action={create} submitLabel="Issue certificate" onCancel={onDone}>
      {roles.length > 1 ? (
        <Select
          label="Role"
          value={role}
          options={roles.map((roleName) => [roleName, roleName])}
          onValueChange={setRole}
        />
      ) : null}
      <Field label="Host name" required placeholder={`nas.${domain}`} value={name} onValueChange={setName} />
      {forbidden ? <ForbiddenDomainNotice {...forbidden} /> : null}
      <Field
        label="IP addresses"
        value={addresses}
        onValueChange={setAddresses}
        hint="Optional. Needed only if you also connect to the server by IP address, such as 192.168.0.5. The role must allow IP addresses."
      />
      <Field
        label="Lifetime"
        value={ttl}
        onValueChange={setTtl}
        hint="For example, 90d. Leave empty to use the role's default."
      />
    </Form>
  );
}

interface CertificateDownloadsProps extends Pick<Props, "onDone"> {
  files: CertificateFiles;
  onRestart?: () => void;
}

/**
 * Offers a new certificate and its key for download. Warns before leaving, because the server does not keep the key.
 */
export function CertificateDownloads({
  files: { name, chain, key },
  onDone,
  onRestart,
}: CertificateDownloadsProps): JSX.Element {
  const [keyDownloaded, setKeyDownloaded] = useState(false);
  useShownOnce("Leave without downloading the private key? You cannot download it later.", { isSaved: keyDownloaded });
  return (
    <div role="status">
      <p>
        <strong>The certificate for {name} is ready.</strong> Download the private key now, because Caveau does not
        store it. Your server needs both files.
      </p>
      <div class="buttons">
        <DownloadLink
          name={`${name}.key`}
          text={key}
          label="Download private key"
          kind="main"
          onClick={() => setKeyDownloaded(true)}
        />
        <DownloadLink name={`${name}.pem`} text={chain} label="Download certificate" />
        <Button
          label={onDone ? "Done" : "Issue another certificate"}
          disabled={!keyDownloaded}
          onClick={onDone ?? onRestart}
        />
      </div>
    </div>
  );
}
