import { BadgeCheck } from "lucide-preact";
import type { View } from "../view";
import { CaPage } from "./ca-page";
import { CertificatesPage, NewAuthorityPage } from "./certificates-page";
import { NEW_AUTHORITY_ROUTE } from "./forbidden-domain";

const PKI_MOUNT_PATH = "sys/mounts/pki";

export const certificatesView: View = {
  name: "certificates",
  title: "Certificates",
  icon: BadgeCheck,
  group: "",
  page: CertificatesPage,
  extraRoutes: { authority: CaPage, [NEW_AUTHORITY_ROUTE]: NewAuthorityPage },
  capabilityPaths: [PKI_MOUNT_PATH],
  isVisible: (may, mounts) => mounts.some(({ type }) => type === "pki") || may(PKI_MOUNT_PATH, "update"),
};
