// Tells assistive technology which fields of a form were rejected.

import { ApiError, ApprovalRequiredError } from "../api";
import { errorText } from "../error-text";

type Input = HTMLInputElement | HTMLTextAreaElement | HTMLSelectElement;

const EDITABLE = "input:not([readonly], [type=checkbox], [type=radio]), textarea:not([readonly]), select";

export const markInvalid = (field: Element): void => field.setAttribute("aria-invalid", "true");

export const clearInvalid = (form: HTMLFormElement | null): void =>
  form?.querySelectorAll("[aria-invalid]").forEach((field) => field.removeAttribute("aria-invalid"));

/** Mark the fields whose label the error mentions. If there are none, mark the required ones, or else all. */
export function markRejectedFields(form: HTMLFormElement | null, error: Error): void {
  if (!form || error instanceof ApprovalRequiredError || (error instanceof ApiError && error.status !== 400)) return;
  const fields = [...form.querySelectorAll<Input>(EDITABLE)];
  const message = errorText(error).toLowerCase();
  const mentioned = fields.filter(({ dataset: { label } }) => label && message.includes(label.toLowerCase()));
  const required = fields.filter((field) => field.required);
  (mentioned.length ? mentioned : required.length ? required : fields).forEach(markInvalid);
}
