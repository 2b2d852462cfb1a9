import { Ticket } from "lucide-preact";
import type { View } from "../view";
import { TokensPage } from "./tokens";

export const tokensView: View = {
  name: "tokens",
  title: "Tokens",
  icon: Ticket,
  group: "Access",
  page: TokensPage,
  capabilityPaths: ["auth/token/create", "auth/token/accessors"],
  isVisible: (may) => may("auth/token/create", "update") || may("auth/token/accessors", "list"),
};
