package io.kelda.client;

import java.util.List;

/**
 * The result of an {@link Append} or a {@link Transaction}.
 *
 * @param receipts one for each record, in their order
 * @param duplicate whether an earlier request with this idempotency key has stored all the records.
 *     The receipts are then its own
 */
public record Appended(List<Receipt> receipts, boolean duplicate) {}
