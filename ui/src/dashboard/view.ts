import { House } from "lucide-preact";
import type { View } from "../view";
import { ApplicationsOnlyPage } from "./applications-only";
import { DashboardPage } from "./dashboard";

export const dashboardView: View = {
  name: "start",
  title: "Dashboard",
  icon: House,
  group: "",
  page: DashboardPage,
  loginListenerPage: ApplicationsOnlyPage,
};
