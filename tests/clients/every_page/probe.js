// Runs in the page before the UI does. It observes and breaks requests, and finds the forms that a user would see.

const LOOKUP = /capabilities|lookup|explain|acl\/describe|control-group\/request|links\/status|manifests|renew-self/;
// A faked response has only the fields without which its page could not be rendered.
const FAKE_DATA = { address: "https://a.example", join_code: "faked", expire_time: "2100-01-01T00:00:00Z" };
const nativeFetch = window.fetch;
const json = (body, status) => Response.json(body, { status });
const isVisible = (element) => element.checkVisibility();
const nameOf = (element) => (element.ariaLabel || element.labels?.[0]?.innerText || element.innerText || "").trim();
const scope = () => [...document.querySelectorAll("dialog[open]")].pop() ?? document.querySelector("main");
const all = (selector, within = scope()) => [...(within?.querySelectorAll(selector) ?? [])].filter(isVisible);
const submitOf = (form) => all("button:not([type=button])", form).pop();
const fieldsOf = (form) =>
  [...all("input, textarea", form), ...all("select", form)].filter(
    (field) => !field.disabled && !field.readOnly && !["search", "file", "radio"].includes(field.type),
  );
const valueOf = (field) => (field.type === "checkbox" ? field.checked : field.value);

window.confirm = () => true;
window.fetch = async (url, options = {}) => {
  const { method = "GET", body = "" } = options;
  const path = String(url).replace(/.*?\/v1\//, "");
  const isWrite = method !== "GET" && !LOOKUP.test(path) && !String(body).includes('"dry_run":true');
  probe.pending++;
  try {
    if (isWrite && probe.writeFault) {
      probe.injected++;
      const status = probe.writeFault;
      if (status !== 200) return json({ errors: ["INJECTED"] }, status);
      return json({ request_id: "1", data: path.endsWith("join-code") ? FAKE_DATA : {}, warnings: ["INJECTED"] }, 200);
    }
    if (method === "GET" && path === probe.failingRead) {
      probe.injected++;
      return json({ errors: ["INJECTED"] }, 500);
    }
    const response = await nativeFetch(url, options);
    await response.clone().arrayBuffer();
    if (isWrite && probe.losesResponse) {
      probe.losesResponse = false;
      throw new TypeError("Failed to fetch");
    }
    if (path === "sys/wrapping/unwrap") probe.unwrapped.push(await response.clone().text());
    if (isWrite) probe.writes.push({ path, status: response.status });
    else if (method === "GET") probe.reads.push(path);
    return response;
  } finally {
    probe.pending--;
    probe.finished++;
  }
};

window.probe = {
  pending: 0,
  finished: 0,
  injected: 0,
  reads: [],
  writes: [],
  /** The responses of approved requests, as text. */
  unwrapped: [],
  writeFault: 0,
  failingRead: "",
  /** Whether the next write reaches the server, but its response does not come back. */
  losesResponse: false,

  /** Wait until some frames in a row have passed without a request, in which Preact would have run its effects. */
  async settle() {
    for (let quiet = 0, seen = -1; quiet < 4; seen = probe.finished) {
      await new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
      const isBusy = probe.pending || seen !== probe.finished || !scope() || all(".loading", document).length;
      quiet = isBusy ? 0 : quiet + 1;
    }
  },
  async go(address) {
    location.hash = `#/${address}`;
    await probe.settle();
  },
  /** Expand the sections that hide fields and buttons. */
  async expand() {
    const closed = all("details:not([open])");
    for (const details of closed) details.open = true;
    if (closed.length) await probe.settle();
  },
  content: () => [scope().innerText, ...all("input, textarea, select").map(valueOf)],
  alerts: () => all("[role=alert]").map(nameOf).join("\n"),
  toast: () => document.querySelector(".toast")?.innerText ?? "",
  buttons: () => all("button[type=button], button:not(form button)").map(nameOf),
  async press(name) {
    all("button").find((button) => nameOf(button) === name).click();
    await probe.settle();
    await probe.expand();
  },
  /** Reveal every masked value. */
  async reveal() {
    await probe.expand();
    for (const button of all("button")) if (nameOf(button).startsWith("Show ")) button.click();
    await probe.settle();
  },
  /** Leave the result of a form as a user would, and dismiss its warnings. */
  async dismiss() {
    document.querySelector("dialog[open]")?.close();
    await probe.settle();
    all(".warnings button")[0]?.click();
    await probe.settle();
  },
  /** Return the accessor in the approval link that the page shows, if any. */
  approvalAccessor: () => all("input[readonly]").map((field) => field.value.split("#/approve/")[1]).find(Boolean),
  /** Return the label of each form's submit button, and its fields. */
  forms: () =>
    all("form").map((form) => ({
      submit: submitOf(form) ? nameOf(submitOf(form)) : "",
      fields: fieldsOf(form).map((field) => ({
        label: nameOf(field),
        value: valueOf(field),
        required: field.required,
        options: [...(field.options ?? [])].map((option) => option.value),
      })),
    })),
  /** Set a form's fields by their positions, and submit it. Returns the browser's objections. */
  async submit(index, values) {
    const form = all("form")[index];
    const fields = fieldsOf(form);
    for (const [position, value] of values) {
      const field = fields[position];
      if (field.type !== "checkbox") {
        field.value = value;
        for (const type of ["input", "change"]) field.dispatchEvent(new Event(type, { bubbles: true }));
      } else if (field.checked !== value) field.click();
      await new Promise((resolve) => setTimeout(resolve));
    }
    const objections = all(":invalid:not(fieldset)", form).map((field) => `${nameOf(field)}: ${field.validationMessage}`);
    submitOf(form).click();
    await probe.settle();
    return objections;
  },
};
