// The server's warnings about the user's changes, which `ServerWarnings` shows.

import { Store } from "./store";

export interface Warning {
  request: string;
  text: string;
}

export const warnings = new Store<Warning[]>([]);

/** Record the warnings of a request, in place of those from its last run. */
export function reportWarnings(request: string, texts: string[]): void {
  const others = warnings.value.filter((warning) => warning.request !== request);
  if (texts.length || others.length < warnings.value.length) {
    warnings.set([...others, ...texts.map((text) => ({ request, text }))]);
  }
}
