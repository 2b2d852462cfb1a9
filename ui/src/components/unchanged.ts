import { nullIfMissing } from "../api";
import { isSameValue } from "./same-value";

/**
 * Throw unless an object is still as the page shows it. A deletion names only a path, at which someone may have put
 * another object since.
 */
export async function requireUnchanged<T>(shown: T, current: Promise<T>): Promise<void> {
  if (!isSameValue(await nullIfMissing(current), shown))
    throw new Error("This item has been changed or deleted meanwhile, so nothing was done. Reload the page.");
}
