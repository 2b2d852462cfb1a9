import { House } from "lucide-preact";
import type { View } from "../view";
import { DashboardPage } from "./dashboard";

export const dashboardView: View = { name: "start", title: "Dashboard", icon: House, group: "", page: DashboardPage };
