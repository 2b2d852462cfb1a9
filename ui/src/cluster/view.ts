import { Server } from "lucide-preact";
import type { View } from "../view";
import { ClusterPage } from "./cluster";

const AUTOPILOT_STATE_PATH = "sys/storage/raft/autopilot/state";
const HA_STATUS_PATH = "sys/ha-status";

export const clusterView: View = {
  name: "cluster",
  title: "Cluster",
  icon: Server,
  group: "Server",
  page: ClusterPage,
  capabilityPaths: [AUTOPILOT_STATE_PATH, HA_STATUS_PATH],
  isVisible: (may) => may(AUTOPILOT_STATE_PATH, "read") || may(HA_STATUS_PATH, "read"),
};
