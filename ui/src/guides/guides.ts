// All guides, in the order in which they are listed. Register a new guide here.

import { BadgeCheck } from "lucide-preact";
import type { Guide } from "./guide";

export const GUIDES: Guide[] = [
  {
    name: "certificates",
    title: "Issue TLS certificates",
    description: "Create a certificate authority (CA), and issue certificates for your servers and devices.",
    icon: BadgeCheck,
    page: "certificates",
    capabilityPath: "sys/mounts/pki",
  },
];
