import { AppWindow } from "lucide-preact";
import { lazy } from "../components/lazy";
import type { View } from "../view";

const CLIENTS_PATH = "identity/oidc/client";

export const applicationsView: View = {
  name: "applications",
  title: "OIDC applications",
  icon: AppWindow,
  group: "Access",
  page: lazy(async () => (await import("./applications")).ApplicationsPage),
  subpage: lazy(async () => (await import("./applications")).ApplicationPage),
  capabilityPaths: [CLIENTS_PATH],
  isVisible: (may) => may(CLIENTS_PATH, "list"),
};
