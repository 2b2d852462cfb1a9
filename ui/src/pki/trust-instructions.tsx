import type { ComponentChildren, JSX } from "preact";
import { encodePath } from "../api";
import { BASE_URL } from "../base-url";
import { Collapsible } from "../components/collapsible";
import { DescriptionList } from "../components/description-list";
import { QrCode } from "../components/qr-code";
import { Snippet } from "../components/snippet";
import { LoopbackWarning, usePublicOrigin } from "../origin";
import { routeHref } from "../router";
import { session } from "../session";
import { CaFingerprint } from "./fingerprint";

/** The page with CA installation instructions is `#/trust/MOUNT`. */
export const TRUST_ROUTE = "trust";

export const trustPageUrl = (origin: string, mount: string): string => `${origin}/ui/${routeHref(TRUST_ROUTE, mount)}`;

// Newer versions keep the database in ~/.local/share, but only while ~/.pki/nssdb does not exist. Creating that
// directory would hide the user's other certificates.
const CHROMIUM_COMMANDS = `db=~/.pki/nssdb
[ -d "$db" ] || db=~/.local/share/pki/nssdb
certutil -d "sql:$db" -A -t C,, -n Caveau -i ca.pem`;

/** How to add a CA certificate to each system's trust store. */
export const INSTALL_STEPS_BY_SYSTEM: [string, ComponentChildren][] = [
  [
    "Windows",
    <>
      Run <code>certutil -addstore Root ca.pem</code> as administrator.
    </>,
  ],
  ["macOS", "Open the file in Keychain Access, and set it to Always Trust."],
  [
    "Debian, Ubuntu",
    <>
      As root, copy it to <code>/usr/local/share/ca-certificates/home.crt</code>, and run{" "}
      <code>update-ca-certificates</code>.
    </>,
  ],
  [
    "Fedora",
    <>
      As root, copy it to <code>/etc/pki/ca-trust/source/anchors/</code>, and run <code>update-ca-trust</code>.
    </>,
  ],
  [
    "Chrome or Chromium on Linux",
    <>
      These browsers ignore the system's certificates. Open <code>chrome://certificate-manager</code>, and import the
      file as a trusted certificate. Or run these commands without sudo, and restart the browser.
      <Snippet label="Commands" text={CHROMIUM_COMMANDS}>
        Run them in the download folder. certutil is in the package libnss3-tools or nss-tools.
      </Snippet>
    </>,
  ],
  [
    "Firefox",
    "Search the settings for “certificates”, and select Manage certificates or View Certificates. Under Authorities, import the file, and select “Trust this CA to identify websites”.",
  ],
];

/** Shows how to make devices trust a CA: a QR code for the trust page, a download link and manual steps. */
export function TrustInstructions({ mount }: { mount: string }): JSX.Element {
  const namespace = session.namespace && `${session.namespace.replace(/\/$/, "")}/`;
  const origin = usePublicOrigin();
  const url = trustPageUrl(origin, namespace + mount);
  return (
    <>
      <p>
        Install the CA certificate once on each device, and the device will trust every certificate that the CA issues.
        On a phone, scan this QR code, continue past the browser's certificate warning and follow the instructions.
      </p>
      <QrCode text={url} label="QR code for the installation instructions" />
      <p>
        Or open <a href={url}>{url}</a> on the device.
      </p>
      <LoopbackWarning origin={origin} />
      <p>
        <a class="button" href={`${BASE_URL}/v1/${encodePath(namespace + mount)}ca/pem`} download="ca.pem">
          Download the CA certificate
        </a>
      </p>
      <CaFingerprint mount={namespace + mount}>
        The device must show this SHA-256 fingerprint for the certificate:
      </CaFingerprint>
      <Collapsible label="Install it on a computer">
        <DescriptionList items={INSTALL_STEPS_BY_SYSTEM} />
      </Collapsible>
    </>
  );
}
