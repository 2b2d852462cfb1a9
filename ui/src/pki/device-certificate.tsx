import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, post } from "../api";
import { Button } from "../components/button";
import { Checkbox } from "../components/checkbox";
import { saveFile } from "../components/download";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { useShownOnce } from "../components/shown-once";
import { Snippet } from "../components/snippet";
import { generatePassword } from "../secrets/password-generator";
import { verbatim } from "../translation";
import type { RoleSummary } from "./ca-api";
import { RoleForm } from "./role-form";

/** About 92 bits. The file's key derivation is fast, so only the password's length protects it. */
const PASSWORD_LENGTH = 16;

interface Archive {
  name: string;
  file: File;
  password: string;
}

export function toArchive(name: string, base64: string, password: string): Archive {
  const bytes = Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
  return { name, password, file: new File([bytes], `${name}.p12`, { type: "application/x-pkcs12" }) };
}

interface Props {
  mount: string;
  /** All roles that the user can issue with. */
  roles: RoleSummary[];
  onDone: () => void;
}

/** Issues a client certificate as a PKCS #12 file. If there is no role for clients only, it first creates one. */
export function DeviceCertificateForm(props: Props): JSX.Element {
  const deviceRoles = props.roles.filter(({ isForDevices }) => isForDevices);
  if (deviceRoles.length) return <IssueForm {...props} roles={deviceRoles} />;
  const domain = props.roles.find((role) => role.domain)?.domain;
  return (
    <>
      <p>First, create a role for devices. Its certificates identify a client, and cannot be used by a server.</p>
      <RoleForm mount={props.mount} isForDevices domain={domain && `devices.${domain}`} />
    </>
  );
}

function IssueForm({ mount, roles, onDone }: Props): JSX.Element {
  const [role, setRole] = useState(roles[0]?.name ?? "");
  const [device, setDevice] = useState("");
  const [isLegacy, setIsLegacy] = useState(true);
  const [archive, setArchive] = useState<Archive | null>(null);
  // After an approval, only the identical request gets the response.
  const [password] = useState(() => generatePassword({ length: PASSWORD_LENGTH, symbols: false }));
  const domain = roles.find(({ name }) => name === role)?.domain;
  const issue = async (): Promise<void> => {
    const typed = device.trim();
    const label = typed
      .toLowerCase()
      .replace(/['’]/g, "")
      .replace(/[\s_]+/g, "-");
    const name = domain && !/[.@]/.test(typed) ? `${label}.${domain}` : typed;
    const { certificate } = await post<{ certificate: string }>(
      `${encodePath(mount)}issue/${encodeURIComponent(role)}`,
      {
        common_name: name,
        format: "pkcs12_bundle",
        pkcs12_password: password,
        pkcs12_encoder: isLegacy ? "legacy" : "modern2023",
      },
    );
    setArchive(toArchive(name, certificate, password));
  };
  if (archive) return <ArchiveDownload {...archive} onDone={onDone} />;
  return (
    <Form action={issue} submitLabel="Issue certificate" onCancel={onDone}>
      <p>A phone or browser uses this client certificate to identify itself to your proxy or applications.</p>
      {roles.length > 1 ? (
        <Select label="Role" value={role} options={roles.map(({ name }) => [name, name])} onValueChange={setRole} />
      ) : null}
      <Field
        label="Device name"
        required
        value={device}
        onValueChange={setDevice}
        hint={
          domain
            ? `For example, anns-phone becomes ${verbatim(`anns-phone.${domain}`)}.`
            : "The full name, such as anns-phone.devices.home.lan."
        }
      />
      <Checkbox label="Use a file format that older devices can open" checked={isLegacy} onChange={setIsLegacy} />
    </Form>
  );
}

export function ArchiveDownload({ name, file, password, onDone }: Archive & Pick<Props, "onDone">): JSX.Element {
  const [isDownloaded, setIsDownloaded] = useState(false);
  useShownOnce("Leave without downloading the certificate? You cannot download it later.", { isSaved: isDownloaded });
  const download = (): void => {
    saveFile(file);
    setIsDownloaded(true);
  };
  return (
    <div role="status">
      <p>
        <strong>The certificate for {verbatim(name)} is ready.</strong> Download the file, open it on the device, and
        enter this password. Caveau stores neither of them.
      </p>
      <Snippet label="Password" text={password} secrets={[password]}>
        On an iPhone, finish the installation in Settings. On Android, install it as a VPN and app certificate.
      </Snippet>
      <div class="buttons">
        <Button label="Download .p12 file" kind="main" onClick={download} />
        <Button label="Done" disabled={!isDownloaded} onClick={onDone} />
      </div>
    </div>
  );
}
