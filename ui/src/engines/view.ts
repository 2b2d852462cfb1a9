import { Blocks } from "lucide-preact";
import type { View } from "../view";
import { EnginesPage } from "./engines";
import { MountPage } from "./mount";

export const enginesView: View = {
  name: "engines",
  title: "Engines",
  icon: Blocks,
  group: "Server",
  page: EnginesPage,
  subpage: MountPage,
  capabilityPaths: ["sys/mounts"],
  isVisible: (may) => may("sys/mounts", "read"),
};
