import { ListChecks } from "lucide-preact";
import type { View } from "../view";
import { GUIDES_ROUTE } from "./guide";
import { GUIDES } from "./guides";
import { GuidePage, GuidesPage } from "./guides-page";

const CAPABILITY_PATHS = GUIDES.map(({ capabilityPath }) => capabilityPath);

export const guidesView: View = {
  name: GUIDES_ROUTE,
  title: "Guided setup",
  icon: ListChecks,
  group: "",
  page: GuidesPage,
  subpage: GuidePage,
  capabilityPaths: CAPABILITY_PATHS,
  isVisible: (may) => CAPABILITY_PATHS.some((path) => may(path, "update")),
};
