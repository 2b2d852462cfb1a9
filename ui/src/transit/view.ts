import { LockKeyhole } from "lucide-preact";
import { h } from "preact";
import type { View } from "../view";
import { TransitPage } from "./transit-page";

export const transitView: View = {
  name: "encryption",
  title: "Encryption",
  icon: LockKeyhole,
  group: "",
  page: () => h(TransitPage, { path: "" }),
  subpage: TransitPage,
  isVisible: (_, mounts) => mounts.some(({ type }) => type === "transit"),
};
