import { BadgeCheck } from "lucide-preact";
import type { View } from "../view";
import { CaPage } from "./ca-page";
import { CertificatesPage } from "./certificates-page";

const PKI_MOUNT_PATH = "sys/mounts/pki";

export const certificatesView: View = {
  name: "certificates",
  title: "Certificates",
  icon: BadgeCheck,
  group: "",
  page: CertificatesPage,
  extraRoutes: { authority: CaPage },
  capabilityPaths: [PKI_MOUNT_PATH],
  isVisible: (may, mounts) => mounts.some(({ type }) => type === "pki") || may(PKI_MOUNT_PATH, "update"),
};
