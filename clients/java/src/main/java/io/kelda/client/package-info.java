/**
 * The client of Kelda, a partitioned, replicated log. Begin with {@link io.kelda.client.Client}.
 *
 * <p>Errors are {@link io.kelda.client.KeldaException}s. A method that blocks throws one with the
 * code CANCELLED when its thread is interrupted, and leaves the interrupt flag set.
 */
package io.kelda.client;
