// Addresses of views. They stand behind `#`, so they work below any path.

/** @param {string[]} path @param {Query} query */
export function href(path, query = {}) {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "");
  const search = String(new URLSearchParams(given.map(([name, value]) => [name, String(value)])));
  return `#/${path.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

/** Opens a view, anew if it is open. @param {string[]} path @param {Query} [query] */
export function navigate(path, query) {
  const target = href(path, query);
  if (location.hash === target) dispatchEvent(new Event("hashchange"));
  else location.hash = target;
}

/** @param {AbortSignal} signal @returns {View & {section: string}} */
export function currentView(signal) {
  const [address, ...search] = location.hash.slice(1).split("?");
  const whole = address.split("/").filter(Boolean).map(decode);
  const query = new URLSearchParams(search.join("?"));
  return {
    section: whole[0] ?? "overview",
    path: whole.slice(1),
    query,
    signal,
    setQuery(changes) {
      if (signal.aborted) return;
      for (const [name, value] of Object.entries(changes)) {
        if (value === undefined || value === "") query.delete(name);
        else query.set(name, String(value));
      }
      history.replaceState(null, "", href(whole, Object.fromEntries(query)));
    },
  };
}

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
