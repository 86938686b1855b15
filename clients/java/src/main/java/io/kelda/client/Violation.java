package io.kelda.client;

/**
 * The first fault of a record that the schema of its topic refuses.
 *
 * @param field a path such as {@code items[2].sku}; empty for the value as a whole
 * @param rule the id of the rule, such as {@code string.min_len}
 * @param cause the cause in words
 */
public record Violation(String field, String rule, String cause) {}
