import { CircleUser } from "lucide-preact";
import type { View } from "../view";
import { AccountPage } from "./account";

export const ACCOUNT_ROUTE = "account";

export const accountView: View = {
  name: ACCOUNT_ROUTE,
  title: "Your account",
  icon: CircleUser,
  group: "",
  page: AccountPage,
  loginListenerPage: AccountPage,
  isVisible: () => false, // linked from the user's name at the bottom of the menu instead
};
