// Builds and updates elements. A string always becomes a text node: nothing here parses markup.

/** The names of each element's handlers, which `patch` carries over. @type {WeakMap<Node, string[]>} */
const handlers = new WeakMap();

/**
 * Makes an element, as in `h("td.num", { title }, "12")`.
 * @template {string} S
 * @param {S} selector
 * @param {(Attributes | Child)[]} parts
 */
export function h(selector, ...parts) {
  const [tag, ...classes] = selector.split(".");
  return /** @type {ElementOf<S>} */ (build(document.createElement(tag), classes, parts));
}

/** @param {string} selector @param {(Attributes | Child)[]} parts */
export function svg(selector, ...parts) {
  const [tag, ...classes] = selector.split(".");
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), classes, parts);
}

/** Replaces the children. @param {Element} parent @param {Child[]} children */
export function fill(parent, ...children) {
  parent.replaceChildren(...nodes(children));
}

/**
 * Makes the present children look like the given ones, so that focus and selection survive a
 * refresh. The given nodes may be thrown away: keep no reference to them.
 * @param {Element} parent @param {Child[]} children
 */
export function patch(parent, ...children) {
  const present = [...parent.childNodes];
  const wanted = nodes(children);
  for (const [index, next] of wanted.entries()) {
    const old = present[index];
    if (!old) parent.append(next);
    else if (old.nodeName !== next.nodeName) old.replaceWith(next);
    else if (old instanceof Element)
      morph(/** @type {HTMLElement} */ (old), /** @type {HTMLElement} */ (next));
    else if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
  }
  for (const old of present.slice(wanted.length)) old.remove();
}

/** @param {HTMLElement} old @param {HTMLElement} next */
function morph(old, next) {
  for (const name of old.getAttributeNames()) {
    if (!next.hasAttribute(name) && name !== "open" && name !== "aria-busy")
      old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) === value) continue;
    // The content security policy forbids the attribute, but not the property.
    if (name === "style") old.style.cssText = value;
    else old.setAttribute(name, value);
  }
  const names = handlers.get(next) ?? [];
  for (const name of [...names, ...(handlers.get(old) ?? [])])
    Reflect.set(old, name, Reflect.get(next, name));
  handlers.set(old, names);
  patch(old, [...next.childNodes]);
}

/**
 * @template {HTMLElement | SVGElement} E
 * @param {E} element @param {string[]} classes @param {(Attributes | Child)[]} parts
 */
function build(element, classes, parts) {
  const attributes =
    parts[0]?.constructor === Object ? /** @type {Attributes} */ (parts.shift()) : {};
  // Children come first, because the value of a select needs its options.
  fill(element, /** @type {Child[]} */ (parts));
  for (const [name, value] of Object.entries(attributes)) {
    if (value == null || (value === false && !name.startsWith("aria-"))) continue;
    if (name.startsWith("on")) {
      Reflect.set(element, name, value);
      handlers.set(element, [...(handlers.get(element) ?? []), name]);
    } else if (name === "style") {
      for (const [key, text] of Object.entries(value)) {
        if (key.includes("-")) element.style.setProperty(key, text);
        else Reflect.set(element.style, key, text);
      }
    } else if (name === "value") Reflect.set(element, name, value);
    else
      element.setAttribute(name, value === true && !name.startsWith("aria-") ? "" : String(value));
  }
  element.classList.add(...classes.filter(Boolean));
  return element;
}

/** @param {Child} child @returns {Node[]} */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (child == null || typeof child === "boolean" || child === "") return [];
  return [child instanceof Node ? child : new Text(String(child))];
}
