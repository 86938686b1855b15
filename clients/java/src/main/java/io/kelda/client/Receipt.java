package io.kelda.client;

/**
 * Where a record is. It is fsynced on a majority of the partition's replicas.
 *
 * @param partition its partition
 * @param offset its offset
 */
public record Receipt(int partition, long offset) {}
