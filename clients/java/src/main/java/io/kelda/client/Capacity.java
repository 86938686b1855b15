package io.kelda.client;

import java.util.OptionalInt;

/**
 * How much work a member takes, and for how long.
 *
 * @param concurrency most handlers at a time
 * @param batchRecords most records for one handler
 * @param prefetch most records that wait for a handler; empty: the default of the mode
 * @param extensionLimit how long the lease of a running record is extended; 0: never
 */
record Capacity(int concurrency, int batchRecords, OptionalInt prefetch, long extensionLimit) {}
