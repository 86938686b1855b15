package io.kelda.client;

/**
 * A partition that a member owns in LOG mode.
 *
 * @param topic its topic
 * @param partition its number
 * @param epoch as {@link HandlerContext#epoch}
 */
public record Assignment(String topic, int partition, long epoch) {}
