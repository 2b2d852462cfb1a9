// All guides, in the order in which they are listed. Register a new guide here.

import { AppWindow, BadgeCheck, Database, RotateCcw, Server, SquareTerminal } from "lucide-preact";
import { lazy } from "../components/lazy";
import { SCHEDULED_RESTORE_PATH } from "../operations/paths";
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
  {
    name: "application",
    title: "Add an application",
    description: "Let users log in to Grafana, Proxmox or any other OIDC application with their Caveau account.",
    icon: AppWindow,
    page: lazy(async () => (await import("../applications/application-guide")).ApplicationGuide),
    capabilityPath: "identity/oidc/client/application",
  },
  {
    name: "machine",
    title: "Give a machine or CI job access",
    description: "Choose the secrets that it may read, and get the commands for its host or a workflow.",
    icon: Server,
    page: lazy(async () => (await import("./machine/machine-guide")).MachineGuide),
    capabilityPath: "identity/entity-alias",
  },
  {
    name: "ssh",
    title: "Log in with SSH certificates",
    description: "Log in to all your hosts with short-lived certificates, instead of copying keys to each host.",
    icon: SquareTerminal,
    page: lazy(async () => (await import("./ssh/ssh-guide")).SshGuide),
    capabilityPath: "sys/mounts/ssh",
  },
  {
    name: "database",
    title: "Generate database credentials",
    description: "Give each application its own short-lived PostgreSQL user, instead of a shared password.",
    icon: Database,
    page: lazy(async () => (await import("./database/database-guide")).DatabaseGuide),
    capabilityPath: "sys/mounts/database",
  },
  {
    name: "restore",
    title: "Restore a scheduled snapshot",
    description: "Return all data on this server to the time of one of its automatic snapshots.",
    icon: RotateCcw,
    page: lazy(async () => (await import("./restore-guide")).RestoreGuide),
    capabilityPath: SCHEDULED_RESTORE_PATH,
  },
];
