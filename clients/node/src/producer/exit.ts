// What becomes of open producers when the process ends.

import { writeSync } from "node:fs";

interface OpenProducer {
  topic: string;
  /** Ends the linger. Records in flight then keep the process alive. */
  hurry(): void;
  /** Counts the records that have no result, or a failure that nobody has seen. */
  unstored(): number;
}

const producers = new Set<OpenProducer>();

/** Returns a function that forgets the producer again. */
export function guardAtExit(producer: OpenProducer): () => void {
  // One listener serves all: Node warns of more than ten.
  if (producers.size === 0) process.on("beforeExit", hurry).on("exit", report);
  producers.add(producer);
  return () => {
    producers.delete(producer);
    if (producers.size === 0) process.off("beforeExit", hurry).off("exit", report);
  };
}

function hurry(): void {
  for (const producer of producers) producer.hurry();
}

/** No I/O can finish any more, so a loss can only be told. */
function report(code: number): void {
  for (const { topic, unstored } of producers) {
    const count = unstored();
    if (count === 0) continue;
    if (Number(code) === 0) process.exitCode = 1;
    const loss = `${count} records were not stored, or not acknowledged, when the process ended`;
    // A logger may buffer the line.
    writeSync(2, `kelda: producer of ${topic}: ${loss}; await close() first\n`);
  }
}
