// What the Node programs share: the values, and the commands that ../programs.py describes.
import { randomBytes } from "node:crypto";
import { createInterface } from "node:readline";

export const IN_FLIGHT = 4096;
export const POOL = 1021;
const pool = Array.from({ length: POOL }, () => randomBytes(1024));

export const value = (number) => pool[number % POOL];
export const since = (start) => (performance.now() - start) / 1000;

/** Compares the records that are read with those that were produced, and times them. */
export class Check {
  count = 0;
  #first = 0;

  take(read) {
    if (this.count === 0) this.#first = performance.now();
    if (!value(this.count).equals(read)) throw new Error(`record ${this.count} differs`);
    this.count++;
  }

  result() {
    return [this.count, since(this.#first)];
  }
}

export async function serve(commands) {
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, address, topic, amount] = line.split(" ");
    console.log((await commands[name](address, topic, Number(amount))).join(" "));
  }
}
