// Figures in the form of bench/results.

import { writeFileSync } from "node:fs";
import os from "node:os";
import { join } from "node:path";

export class Report {
  #measures = [];

  /** The number of runs is odd. `goal` is {at_most} or {at_least}. */
  add(name, unit, runs, goal = null) {
    const median = runs.toSorted((a, b) => a - b)[runs.length >> 1];
    const met = goal && ("at_most" in goal ? median <= goal.at_most : median >= goal.at_least);
    this.#measures.push({ name, unit, runs, median, goal, met });
    const verdict = goal ? `, goal ${met ? "met" : "MISSED"}` : "";
    console.log(`${name}: ${Number(median.toPrecision(3))} ${unit}${verdict}`);
  }

  write(directory, { command, storageFormat, note }) {
    const machine = {
      cores: os.availableParallelism(),
      processor: os.cpus()[0].model,
      memory_gib: Number((os.totalmem() / 2 ** 30).toFixed(1)),
      kernel: `${os.type()} ${os.release()}`,
    };
    const date = new Date().toISOString().slice(0, 10);
    const whole = {
      name: "console",
      date,
      command,
      machine,
      storage_format: storageFormat,
      note,
      measures: this.#measures,
    };
    writeFileSync(join(directory, "console.json"), `${JSON.stringify(whole, null, 2)}\n`);
  }
}
