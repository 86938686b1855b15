/**
 * The client of Kelda, a partitioned, replicated log. Begin with {@link io.kelda.client.Client}.
 *
 * <p>Errors are {@link io.kelda.client.KeldaException}s. A method that blocks throws one with the
 * code CANCELLED when its thread is interrupted, and leaves the interrupt flag set.
 *
 * <p>A later version may add constants to enums, methods to classes, and fields to the messages of
 * {@code io.kelda.v1}. Give each {@code switch} a {@code default}. Records gain no components.
 */
package io.kelda.client;
