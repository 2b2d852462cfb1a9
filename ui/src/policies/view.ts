import { ScrollText } from "lucide-preact";
import type { View } from "../view";
import { PoliciesPage } from "./policies";
import { PolicyPage } from "./policy";

export const policiesView: View = {
  name: "policies",
  title: "Policies",
  icon: ScrollText,
  group: "Access",
  page: PoliciesPage,
  subpage: PolicyPage,
  capabilityPaths: ["sys/policies/acl"],
  isVisible: (may) => may("sys/policies/acl", "list"),
};
