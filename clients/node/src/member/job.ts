import type { GroupRecords } from "../gen/kelda/v1/group_pb.js";
import { RedeliveryCause } from "../gen/kelda/v1/record_pb.js";
import { type ConsumedRecord, consumed } from "../record.js";
import type { Attempt, Cause } from "./handler.js";
import type { Mode } from "./options.js";

/** A record that a member holds. */
export interface Job extends Attempt {
  record: ConsumedRecord;
  /** Those of the record, which a handler may change. */
  topic: string;
  partition: number;
  offset: bigint;
  /** Topic and partition; see {@link placeOf}. */
  place: string;
  epoch: bigint | undefined;
  leaseId: bigint;
  /** Its partition, its key, or the record itself. A lane has one handler at a time, in order. */
  lane: string;
  bytes: number;
  receivedAt: number;
}

export function placeOf({ topic, partition }: { topic: string; partition: number }): string {
  return `${topic}/${partition}`;
}

/** `realm` tells the lanes of this consumer group from all others of the process. */
export function jobsOf(message: GroupRecords, mode: Mode, realm: string, now: number): Job[] {
  const { topic, partition, leaseId } = message;
  const place = placeOf(message);
  const partitionLane = `${realm}/${place}`;
  const laneOf = ({ key, offset }: ConsumedRecord) => {
    if (mode === "log") return partitionLane;
    if (mode === "queue" || !key) return `${partitionLane}@${offset}`;
    return `${partitionLane}/${Buffer.from(key).toString("latin1")}`;
  };
  return message.records.map(({ offset, record: fields, deliveryCount, lastCause }) => {
    const record = consumed(topic, partition, offset, fields);
    return {
      record,
      topic,
      partition,
      offset,
      attempt: Math.max(deliveryCount, 1),
      lastCause: lastCause ? (RedeliveryCause[lastCause] as Cause | undefined) : undefined,
      place,
      epoch: mode === "log" ? message.epoch : undefined,
      leaseId,
      lane: laneOf(record),
      bytes: sizeOf(record),
      receivedAt: now,
    };
  });
}

function sizeOf({ key, value, headers }: ConsumedRecord): number {
  const size = (key?.length ?? 0) + (value?.length ?? 0);
  return headers.reduce((sum, header) => sum + header.key.length + header.value.length, size);
}
