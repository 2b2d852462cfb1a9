import { FileInput } from "lucide-preact";
import { lazy } from "../components/lazy";
import type { View } from "../view";

/** Rarely needed, so it is linked from other pages instead of the menu. */
export const importView: View = {
  name: "import",
  title: "Import",
  icon: FileInput,
  group: "",
  page: lazy(async () => (await import("./import")).ImportPage),
  isVisible: () => false,
};
