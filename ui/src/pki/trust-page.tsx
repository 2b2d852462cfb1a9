import type { ComponentChildren, JSX } from "preact";
import { encodePath } from "../api";
import { BASE_URL } from "../base-url";
import { Brand } from "../components/brand";
import { DescriptionList } from "../components/description-list";
import { PageTitle } from "../components/page-title";
import { CaFingerprint } from "./fingerprint";
import { INSTALL_STEPS_BY_SYSTEM } from "./trust-instructions";

interface InstallGuide {
  /** The path to download, relative to `/v1/MOUNT/`. */
  file: string;
  /** The download's file name. If omitted, the browser opens the file. */
  name?: string;
  instructions: ComponentChildren;
}

const IOS_GUIDE: InstallGuide = {
  file: "ca/profile",
  instructions: (
    <>
      <li>
        Open Settings, tap <strong>Profile Downloaded</strong> at the top, and then tap Install.
      </li>
      <li>
        In Settings, General, About, <strong>Certificate Trust Settings</strong>, turn on the certificate.
      </li>
    </>
  ),
};

const ANDROID_GUIDE: InstallGuide = {
  file: "ca",
  name: "ca.crt",
  instructions: (
    <>
      <li>
        In Settings, search for <strong>CA certificate</strong>. It is under Security, Encryption &amp; credentials.
      </li>
      <li>Tap Install anyway, and choose ca.crt.</li>
    </>
  ),
};

const DESKTOP_GUIDE: InstallGuide = {
  file: "ca/pem",
  name: "ca.pem",
  instructions: (
    <li>
      Install the certificate:
      <DescriptionList items={INSTALL_STEPS_BY_SYSTEM} />
    </li>
  ),
};

/** Choose the CA installation guide for a device. iPads identify as Macs, but no Mac has a touch screen. */
export function installGuideFor(userAgent: string, touchPoints: number): InstallGuide {
  if (/iPhone|iPad/.test(userAgent) || (userAgent.includes("Macintosh") && touchPoints > 1)) return IOS_GUIDE;
  return userAgent.includes("Android") ? ANDROID_GUIDE : DESKTOP_GUIDE;
}

/** Renders the public page that explains how to install a mount's CA certificate on the visitor's device. */
export function TrustCaPage({ mount }: { mount: string }): JSX.Element {
  const { file, name, instructions } = installGuideFor(navigator.userAgent, navigator.maxTouchPoints);
  return (
    <main class="narrow" id="content" tabIndex={-1}>
      <Brand />
      <PageTitle text="Trust this server" />
      <p>
        Your browser shows a warning because this device does not trust the server's certificate authority (CA) yet. You
        need to install the CA certificate only once. Continue only if you trust the person who runs this server.
      </p>
      <ol>
        <li>
          <a class="button" href={`${BASE_URL}/v1/${encodePath(mount.replace(/\/*$/, "/"))}${file}`} download={name}>
            Download the CA certificate
          </a>
        </li>
        <li>
          <CaFingerprint mount={mount}>
            Ask the person who runs this server to confirm this SHA-256 fingerprint. Your device must show the same one
            in the certificate's details.
          </CaFingerprint>
        </li>
        {instructions}
        <li>
          Then <a href="#/">open Caveau</a>. The warning should no longer appear.
        </li>
      </ol>
    </main>
  );
}
