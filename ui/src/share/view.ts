import { Share2 } from "lucide-preact";
import type { View } from "../view";
import { WRAP_PATH } from "./one-time-link";
import { ShareTextPage } from "./share";
import { ShareSecretPage } from "./share-secret";

export const shareView: View = {
  name: "share",
  title: "Share",
  icon: Share2,
  group: "",
  page: ShareTextPage,
  subpage: ShareSecretPage,
  capabilityPaths: [WRAP_PATH],
  isVisible: (may) => may(WRAP_PATH, "update"),
};
