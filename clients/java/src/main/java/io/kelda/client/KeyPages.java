package io.kelda.client;

import io.kelda.v1.KeyEntry;
import io.kelda.v1.ListKeyRevisionsRequest;
import io.kelda.v1.ListKeysRequest;
import io.kelda.v1.TableServiceGrpc;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.function.Supplier;

/** The entries of a list. It asks for a page when the one before is used up. */
final class KeyPages implements Iterator<KeyRecord> {
  private record Page(Iterator<KeyEntry> entries, boolean isLast) {}

  private final String topic;
  private final Supplier<Page> source;
  private Page page = new Page(List.<KeyEntry>of().iterator(), false);

  private KeyPages(String topic, Supplier<Page> source) {
    this.topic = topic;
    this.source = source;
  }

  static KeyPages of(Admin admin, ListKeysRequest.Builder next) {
    return new KeyPages(
        next.getTopic(),
        () -> {
          var page = admin.repeat(TableServiceGrpc.getListKeysMethod(), next.build());
          next.setPageToken(page.getNextPageToken()).setTopicId(page.getTopicId());
          return new Page(page.getEntriesList().iterator(), page.getNextPageToken().isEmpty());
        });
  }

  static KeyPages of(Admin admin, ListKeyRevisionsRequest.Builder next) {
    return new KeyPages(
        next.getTopic(),
        () -> {
          var page = admin.repeat(TableServiceGrpc.getListKeyRevisionsMethod(), next.build());
          next.setPageToken(page.getNextPageToken()).setTopicId(page.getTopicId());
          return new Page(page.getEntriesList().iterator(), page.getNextPageToken().isEmpty());
        });
  }

  @Override
  public boolean hasNext() {
    while (!page.entries().hasNext() && !page.isLast()) {
      page = source.get();
    }
    return page.entries().hasNext();
  }

  @Override
  public KeyRecord next() {
    if (!hasNext()) {
      throw new NoSuchElementException();
    }
    return new KeyRecord(topic, page.entries().next());
  }
}
