// Copies secrets, and clears the clipboard after a while.

import { showToast } from "./toast";

const CLEAR_AFTER_SECONDS = 30;
let clearTimer = 0;

/**
 * Write text to the clipboard. Falls back to `execCommand` outside secure contexts, which lack `navigator.clipboard`.
 */
async function writeClipboard(content: string | Promise<string>): Promise<void> {
  if (navigator.clipboard && typeof content !== "string") {
    // Safari rejects text that arrives after the click handler returns, but accepts a promise of it.
    const text = content.then((resolved) => new Blob([resolved], { type: "text/plain" }));
    return navigator.clipboard.write([new ClipboardItem({ "text/plain": text })]);
  }
  const text = await content;
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  let wasCopied = false;
  const handleCopy = (event: ClipboardEvent): void => {
    event.preventDefault();
    event.clipboardData?.setData("text/plain", text);
    wasCopied = true;
  };
  // This lets WebKit copy without a selection. Selecting something would take the caret from a user who is typing.
  const enableCopy = (event: Event): void => event.preventDefault();
  document.addEventListener("beforecopy", enableCopy);
  document.addEventListener("copy", handleCopy);
  document.execCommand("copy");
  document.removeEventListener("copy", handleCopy);
  document.removeEventListener("beforecopy", enableCopy);
  if (!wasCopied) throw new Error("refused");
}

// Chromium does not clear the clipboard while another window has focus, and other browsers require a user gesture. A
// failed attempt is retried on the next of these events.
const RETRY_EVENTS = ["focus", "click", "keydown"];
const retryOnInteraction = (): void => RETRY_EVENTS.forEach((eventName) => addEventListener(eventName, clearClipboard));
const cancelRetry = (): void => RETRY_EVENTS.forEach((eventName) => removeEventListener(eventName, clearClipboard));
const clearClipboard = (): void => void writeClipboard("").then(cancelRetry, retryOnInteraction);

/**
 * Copy text, and show a toast that names it by `label`. If `isSecret`, schedule clearing the clipboard. Rejects if
 * `text` rejects.
 */
export async function copyToClipboard(
  text: string | Promise<string>,
  label: string | (() => string),
  isSecret = true,
): Promise<void> {
  cancelRetry();
  try {
    await writeClipboard(text);
  } catch {
    await text;
    return showToast("Your browser blocked clipboard access. Show the value and copy it manually.");
  }
  clearTimeout(clearTimer);
  const message = `Copied ${typeof label === "string" ? label : label()}.`;
  if (!isSecret) return showToast(message);
  showToast(`${message} After ${CLEAR_AFTER_SECONDS} seconds, the clipboard is cleared as soon as you use this page.`);
  clearTimer = window.setTimeout(clearClipboard, CLEAR_AFTER_SECONDS * 1000);
}
