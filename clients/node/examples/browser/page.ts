// Lists the topics, follows one and publishes to it. `?server=URL` names the broker.

import { WebClient } from "@kelda/client/web";

const SHOWN_MAX = 200;
const servers = new URLSearchParams(location.search).get("server") ?? "http://127.0.0.1:8080";
const client = new WebClient({ servers, timeoutMs: 10_000 });
const text = new TextDecoder();
let following: AbortController | undefined;

function element<T extends HTMLElement>(id: string): T {
  return document.getElementById(id) as T;
}

function report(error: Error) {
  if (error.name !== "AbortError") element("error").textContent = error.message;
}

async function listTopics() {
  for await (const { name } of client.admin.topics.list()) {
    const button = Object.assign(document.createElement("button"), { textContent: name });
    button.onclick = () => follow(name).catch(report);
    element("topics").append(button);
  }
}

async function follow(topic: string) {
  following?.abort();
  following = new AbortController();
  const records = element("records");
  records.replaceChildren();
  element("error").textContent = "";
  element("name").textContent = topic;
  element("topic").hidden = false;
  element("publish").onsubmit = (event) => {
    event.preventDefault();
    publish(topic).catch(report);
  };
  const reader = await client.reader(topic, { follow: true, signal: following.signal });
  for await (const { partition, offset, value } of reader) {
    const textContent = `${partition}/${offset}: ${text.decode(value)}`;
    records.prepend(Object.assign(document.createElement("li"), { textContent }));
    if (records.childElementCount > SHOWN_MAX) records.lastElementChild?.remove();
  }
}

async function publish(topic: string) {
  const input = element<HTMLInputElement>("value");
  await client.produce(topic, [{ value: input.value }]);
  input.value = "";
}

listTopics().catch(report);
