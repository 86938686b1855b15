// Dialogs. Every change goes through `formDialog`, which shows the command that does the same.

import { fill, h, patch } from "../core/dom.js";
import { button, codeBlock, toast } from "./controls.js";
import { errorBox, isAbort } from "./errors.js";
import { loading } from "./layout.js";
import { sleep } from "./live.js";

let fieldCount = 0;

/** @param {{title: string, wide?: boolean}} options @param {Child[]} children */
export function dialog({ title, wide }, ...children) {
  const element = h("dialog", { "aria-label": title, class: wide && "broad" });
  const close = button("", () => element.close(), { kind: "ghost", icon: "close", label: "Close" });
  fill(element, h("header.row", h("h2.grow", title), close), h("div.body.stack", children));
  element.addEventListener("close", () => element.remove());
  document.body.append(element);
  element.showModal();
  return element;
}

/** Resolves to whether the action was carried out. @param {FormOptions} options @returns {Promise<boolean>} */
export function formDialog(options) {
  const { intro, confirm } = options;
  const fields = (options.fields ?? []).flatMap((it) => (it ? [field(it)] : []));
  const name =
    confirm === undefined
      ? undefined
      : field({ name: "confirm", label: `Type ${confirm} to confirm` });
  const values = () => Object.fromEntries(fields.map((it) => [it.name, it.value()]));
  const closed = new AbortController();
  const preview = previewer(options, closed.signal, check);
  const command = h("div.command");
  const outcome = h("div.status", { "aria-live": "polite" });
  const kind = name ? "danger" : "primary";
  const submit = h("button.button", { type: "submit", class: kind }, options.submit);
  const controls = fields.map((it) => it.element);
  const inputs = h("fieldset.fields", { oninput: update }, controls);
  const cancel = button("Cancel", () => element.close());
  const ending = [command, name?.element, outcome, h("footer.row", cancel, submit)];
  const parts = [intro && h("div", intro), inputs, preview.element, ending];
  const form = h("form.stack", { onsubmit, oninput: check }, parts);
  const element = dialog(options, form);

  function check() {
    submit.disabled = !preview.isApproved() || name?.value().trim() !== confirm?.trim();
  }

  function update() {
    for (const it of fields) it.update(values());
    patch(
      command,
      h("div.muted.small", "The same on the command line"),
      commandOf(options, values()),
    );
    preview
      .update(values())
      .then(() => patch(command, command.firstChild, commandOf(options, values())));
  }

  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    if (submit.disabled || submit.ariaBusy) return;
    submit.ariaBusy = "true";
    const isDone = await carryOut(options, values(), { element, outcome, signal: closed.signal });
    // The cause may be a change since the preview.
    if (!isDone && options.consent) update();
    submit.ariaBusy = null;
  }

  update();
  ([...fields, name].find((it) => it && !it.element.hidden)?.control ?? submit).focus();
  return new Promise((resolve) => {
    element.onclose = () => {
      closed.abort();
      resolve(element.returnValue === "done");
    };
  });
}

/**
 * Closes the dialog if the action succeeds, and otherwise shows why it has failed.
 * @param {FormOptions} options @param {Values} values
 * @param {{element: HTMLDialogElement, outcome: HTMLElement, signal: AbortSignal}} form
 */
async function carryOut(options, values, { element, outcome, signal }) {
  fill(outcome);
  try {
    const message = await options.run(values, { signal, progress: (it) => patch(outcome, it) });
    element.close("done");
    if (typeof message === "string") toast(message);
    return true;
  } catch (error) {
    fill(outcome, errorBox(error));
    outcome.scrollIntoView({ block: "center" });
    if (!element.open && !isAbort(error)) toast(`${options.title}: ${outcome.textContent}`, "bad");
    return false;
  }
}

/** @param {FormOptions} options @param {Values} values */
function commandOf(options, values) {
  try {
    return codeBlock(options.command(values));
  } catch (error) {
    return h("p.code.muted", /** @type {Error} */ (error).message);
  }
}

/**
 * Is ready only while it shows the preview of the present values.
 * @param {FormOptions} options @param {AbortSignal} closed @param {() => void} changed
 */
function previewer({ preview: load, consent }, closed, changed) {
  let current = new AbortController();
  return {
    element: h("div.preview.stack", load && loading()),
    isReady: !load,
    /** A consent holds for one preview. */
    isApproved() {
      return this.isReady && !this.element.querySelector("[name=consent]:not(:checked)");
    },
    /** @param {Values} values */
    async update(values) {
      this.isReady = !load;
      changed();
      if (!load) return;
      current.abort();
      current = new AbortController();
      const signal = AbortSignal.any([closed, current.signal]);
      this.element.ariaBusy = "true";
      await sleep(150, signal);
      try {
        signal.throwIfAborted();
        const content = await load(values, signal);
        signal.throwIfAborted();
        const label = consent?.();
        fill(
          this.element,
          content,
          label && field({ name: "consent", label, type: "checkbox" }).element,
        );
        this.isReady = true;
      } catch (error) {
        if (signal.aborted) return;
        fill(this.element, errorBox(error));
      }
      this.element.ariaBusy = null;
      changed();
    },
  };
}

/** @param {Field} options */
export function field({ name, label, type = "text", value, options, hint, half, when, ...rest }) {
  const id = `field-${fieldCount++}`;
  const common = {
    ...rest,
    id,
    name,
    autocomplete: "off",
    spellcheck: "false",
    "aria-describedby": hint ? `${id}-hint` : null,
  };
  const control =
    type === "select"
      ? h(
          "select",
          { ...common, value },
          options?.map(([value, text]) => h("option", { value }, text)),
        )
      : type === "textarea"
        ? h("textarea.mono", { rows: 4, ...common, value })
        : h("input", {
            ...common,
            type,
            step: 1,
            ...(type === "checkbox" ? { checked: Boolean(value) } : { value }),
          });
  const element = h(
    "div.field",
    { class: half && "half" },
    h("label", { for: id }, label),
    control,
    hint && h("small.muted", { id: `${id}-hint` }, hint),
  );
  return {
    name,
    element,
    control,
    value: () => (type === "checkbox" && !control.matches(":checked") ? "" : control.value),
    /** @param {Values} values */
    update(values) {
      element.hidden = control.disabled = when ? !when(values) : false;
    },
  };
}
