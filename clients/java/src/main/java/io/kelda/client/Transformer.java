package io.kelda.client;

import java.util.List;

/**
 * A handler that returns outputs. The member appends them in one transaction with the ack or the
 * commit of the input, so they are stored exactly once. The handler itself may still run more than
 * once.
 *
 * <p>The next handlers run meanwhile, and share the next transaction. If the broker refuses an
 * output, such as for its schema or an unknown topic, only its input fails. The member waits out an
 * outage or a missing grant as it does for its stream. Until all nodes have transactions, it ends
 * with UNIMPLEMENTED.
 *
 * @param <T> a {@link StoredRecord}, or a list of them
 */
@FunctionalInterface
public interface Transformer<T> {
  /**
   * Processes an input.
   *
   * @param input the record or the batch
   * @param context that of this call
   * @return at most 16 MiB; it may be empty, but not null
   * @throws Exception as {@link ContextHandler#handle}
   */
  List<Output> transform(T input, HandlerContext context) throws Exception;
}
