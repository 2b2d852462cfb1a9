import { Archive, Eye, Lock } from "lucide-preact";
import type { View } from "../view";
import { AuditPage } from "./audit";
import { AUDIT_DEVICES_PATH, AUDIT_REQUESTS_PATH, SEAL_PATH, SNAPSHOT_CONFIG_PATH, SNAPSHOT_PATH } from "./paths";
import { SealPage } from "./seal";
import { SnapshotsPage } from "./snapshots";

export const snapshotsView: View = {
  name: "snapshots",
  title: "Snapshots",
  icon: Archive,
  group: "Server",
  page: SnapshotsPage,
  capabilityPaths: [SNAPSHOT_PATH, SNAPSHOT_CONFIG_PATH],
  isVisible: (may) => may(SNAPSHOT_PATH, "read") || may(SNAPSHOT_CONFIG_PATH, "list", "sudo"),
};

export const auditView: View = {
  name: "audit",
  title: "Audit log",
  icon: Eye,
  group: "Server",
  page: AuditPage,
  capabilityPaths: [AUDIT_DEVICES_PATH, AUDIT_REQUESTS_PATH],
  isVisible: (may) => may(AUDIT_DEVICES_PATH, "read", "sudo") || may(AUDIT_REQUESTS_PATH, "read", "sudo"),
};

export const sealView: View = {
  name: "seal",
  title: "Seal",
  icon: Lock,
  group: "Server",
  page: SealPage,
  capabilityPaths: [SEAL_PATH],
  isVisible: (may) => may(SEAL_PATH, "update", "sudo"),
};
