// The columns for the fields of typed and JSON values: those of the filter, then those that the user has chosen.

import { stored } from "../../core/storage.js";
import { button, dialog, errorBox, field, fill, fromBase64, h } from "../../kit.js";
import { asText, visible } from "../../values/bytes.js";
import { fieldsOf, parsePath, pathsInFilter, pathText } from "../../values/fields.js";

/** @typedef {import("./read.js").Row} Row */

const COLUMNS_MAX = 12;
/** So many are shown until the user chooses. */
const PRESET_COUNT = 4;
const OFFERED_MAX = 200;

export class FieldColumns {
  /** The fields of the rows so far, in the order in which they came. @type {Set<string>} */
  #seen = new Set();
  /** @type {string[] | undefined} */
  #chosen;
  #storage;
  #jsonNames;

  /** @param {string} topic @param {Map<string, string>} jsonNames @param {() => string} filter */
  constructor(topic, jsonNames, filter) {
    this.#storage = stored("localStorage", `columns:${topic}`);
    this.#jsonNames = jsonNames;
    this.filter = filter;
    try {
      this.#chosen = JSON.parse(this.#storage.get()).map(parsePath).map(pathText);
    } catch {}
  }

  /** Two spellings of one field have the same key. @param {string} name */
  #keyOf = (name) => pathText(parsePath(name).map((it) => this.#jsonNames.get(it) ?? it));

  /** @param {string[]} names @param {string[]} without */
  #distinct(names, without = []) {
    const keys = new Set(without.map(this.#keyOf));
    return names.filter((it) => !keys.has(this.#keyOf(it)) && keys.add(this.#keyOf(it)));
  }

  #filtered = () =>
    this.#distinct(pathsInFilter(this.filter()).map(pathText)).slice(0, COLUMNS_MAX);

  #others() {
    const filtered = this.#filtered();
    const others = this.#distinct(this.#chosen ?? [...this.#seen], filtered);
    return this.#chosen ? others : others.slice(0, Math.max(0, PRESET_COUNT - filtered.length));
  }

  /** Takes the fields out of a record, for the present filter and choice. */
  picker() {
    const wanted = [...this.#filtered(), ...(this.#chosen ?? [])].map(parsePath);
    return (/** @type {Decoded} */ { json, value }) => {
      const text = asText(fromBase64(json ?? value))?.replace(/^\ufeff/, "");
      return fieldsOf(text ?? "", wanted, this.#jsonNames);
    };
  }

  /** @param {Row[]} rows @returns {Column<Row>[]} */
  columns(rows) {
    const pick = this.picker();
    for (const row of rows) {
      row.fields ??= pick(row.record);
      for (const name of row.fields.keys()) if (this.#seen.size < OFFERED_MAX) this.#seen.add(name);
    }
    const filtered = this.#filtered();
    return [...filtered, ...this.#others()].map((name) => ({
      title: h("bdi.mono", visible(name)),
      wide: !this.#chosen && !filtered.includes(name),
      numeric: rows.every((it) => /^-?\d+(\.\d+)?$/.test(it.fields?.get(name) ?? "0")),
      cell: ({ fields }) => cell(fields?.get(name)),
    }));
  }

  /** @param {() => void} changed */
  choose(changed) {
    const filtered = this.#filtered();
    const shown = [...filtered, ...this.#others()];
    const boxes = this.#distinct([...shown, ...this.#seen]).map((name) => {
      const value = shown.includes(name) ? "on" : "";
      const box = field({ name, label: visible(name), type: "checkbox", value, half: true });
      box.control.disabled = filtered.includes(name);
      return box;
    });
    const further = field({
      name: "further",
      label: "Another field",
      placeholder: "items[0].sku",
      hint: "This browser remembers the columns of each topic. The fields of the filter come first.",
    });
    const outcome = h("div.status");
    /** @param {string[]} [names] */
    const save = (names) => {
      this.#chosen = names;
      this.#storage.set(JSON.stringify(names) ?? "");
      element.close();
      changed();
    };
    /** @param {Event} event */
    const onsubmit = (event) => {
      event.preventDefault();
      try {
        const typed = further.value().trim();
        // A choice outlasts a filter that names the same field.
        const hidden = (this.#chosen ?? []).filter((it) => !this.#distinct([it], filtered).length);
        const checked = boxes
          .filter((it) => it.value() && !it.control.disabled)
          .map((it) => it.name);
        const names = this.#distinct([
          ...hidden,
          ...checked,
          ...(typed ? [pathText(parsePath(typed))] : []),
        ]);
        if (names.length > COLUMNS_MAX) throw new Error(`Choose at most ${COLUMNS_MAX} fields.`);
        save(names);
      } catch (error) {
        fill(outcome, errorBox(error));
        outcome.scrollIntoView({ block: "center" });
      }
    };
    const list = boxes.length
      ? h(
          "fieldset.fields.field-choices",
          boxes.map((it) => it.element),
        )
      : h("p.muted", "The records so far have no fields. Only typed and JSON values have some.");
    const footer = h(
      "footer.row",
      button("Reset", () => save()),
      h("button.button.primary", { type: "submit" }, "Apply"),
    );
    const element = dialog(
      { title: "Columns" },
      h("form.stack", { onsubmit }, list, further.element, outcome, footer),
    );
  }
}

/** @param {string} [text] */
function cell(text) {
  if (text === undefined)
    return h("span.muted", { title: "Absent, or the default of its type" }, "–");
  return h("div.mono.truncate.record-field", h("bdi", visible(text.replaceAll("\n", "↵"))));
}
