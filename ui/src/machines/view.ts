import { Server } from "lucide-preact";
import type { View } from "../view";
import { MachinePage } from "./machine-page";
import { MACHINES_PATH, MACHINES_ROUTE } from "./machines-api";
import { MachinesPage } from "./machines-page";

export const machinesView: View = {
  name: MACHINES_ROUTE,
  title: "Machines",
  icon: Server,
  group: "Access",
  page: MachinesPage,
  subpage: MachinePage,
  capabilityPaths: [MACHINES_PATH],
  isVisible: (may) => may(MACHINES_PATH, "read"),
};
