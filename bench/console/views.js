// The time from the first request of a tab with an empty cache until its view has painted data.

const RUNS = 3;

/** Name, address, and the selector and text of an element that only data brings. */
const VIEWS = [
  ["overview", "#/", ".stats", /Topics\s*[1-9]/],
  ["topics", "#/topics", "tbody", /topic-1/],
  ["one topic", "#/topics/topic-1", "tbody", /in sync/],
  ["records", "#/records/topic-1", "tbody", /note/],
  ["keys", "#/topics/topic-table/table", "tbody", /note/],
  ["consumer groups", "#/groups", "tbody", /group-1/],
  ["one consumer group", "#/groups/group-0", "tbody", /topic-0/],
  ["queues with dead letters", "#/dead-letters", "tbody", /group-0/],
  ["dead letters", "#/dead-letters/group-0", "tbody", /topic-0/],
  ["schedules", "#/schedules", "main", /No schedules/],
  ["cluster", "#/cluster", ".squares .square", /^/],
  ["access", "#/access", "h1", /Access/],
];

export async function measureViews({ inTab, report }) {
  for (const [name, address, selector, text] of VIEWS) {
    const load = async ({ page, open }) => {
      await open(address);
      const time = await page.waitForFunction(paintedAt, [selector, text]);
      return (await time.jsonValue()) / 1000;
    };
    const runs = [];
    while (runs.length < RUNS) runs.push(await inTab(load));
    report.add(`first load, ${name}`, "s", runs, { at_most: 1 });
  }
}

/** Runs in the page before each frame. */
function paintedAt([selector, text]) {
  const all = (selector) => [...document.querySelectorAll(`main ${selector}`)];
  const isLoading = all(".loading").some((it) => it.checkVisibility());
  if (isLoading || !all(selector).some((it) => text.test(it.textContent))) return false;
  return new Promise((resolve) => setTimeout(() => resolve(performance.now())));
}
