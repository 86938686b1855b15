/**
 * A value in the browser's storage, or in memory where the browser forbids storage.
 * @param {"sessionStorage" | "localStorage"} area @param {string} name
 */
export function stored(area, name) {
  // One proxy may serve several clusters, each below its own path.
  const key = `kelda:${location.pathname}:${name}`;
  let value = "";
  try {
    value = window[area].getItem(key) ?? "";
  } catch {}
  return {
    get: () => value,
    /** @param {string} next */
    set(next) {
      value = next;
      try {
        if (next) window[area].setItem(key, next);
        else window[area].removeItem(key);
      } catch {}
    },
  };
}

/** Stays in this tab. Unlike a cookie, it never goes along with a request of another page. */
export const token = stored("sessionStorage", "token");
