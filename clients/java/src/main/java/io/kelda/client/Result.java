package io.kelda.client;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BiConsumer;
import java.util.function.BiFunction;
import java.util.function.Function;

/**
 * A future that knows whether a caller has seen its error: by waiting for it, or through a callback
 * that takes errors. A stage such as {@code thenAccept} only passes the error on.
 */
final class Result<T> extends CompletableFuture<T> {
  private final Unseen.Source source;

  /** The future of the library from which this stage comes, or this. Also the lock. */
  private final Result<?> root;

  /** The stages that were added while it was not done; null if there are none. */
  private List<Result<?>> stages;

  private boolean isSeen;

  /** Takes its error out of the unseen ones; null unless it is among them. */
  private Runnable discount;

  Result(Unseen.Source source) {
    this.source = source;
    this.root = this;
  }

  private Result(Result<?> root) {
    this.source = root.source;
    this.root = root;
  }

  void fail(Throwable error) {
    expect(error);
    completeExceptionally(error);
  }

  /** Counts the error with which it is about to complete, unless a caller will see that. */
  synchronized void expect(Throwable error) {
    if (!isSeen && !isAwaited()) {
      discount = source.add(error);
    }
  }

  /** Adds a callback of the library, which is no caller. */
  void peek(BiConsumer<T, Throwable> callback) {
    super.whenComplete(callback);
  }

  @Override
  public <U> CompletableFuture<U> newIncompleteFuture() {
    var stage = new Result<U>(root);
    synchronized (root) {
      if (!isDone()) {
        stages = stages == null ? new ArrayList<>(1) : stages;
        stages.add(stage);
      }
    }
    return stage;
  }

  @Override
  public T join() {
    try {
      return super.join();
    } catch (CompletionException e) {
      throw seenBy(e);
    }
  }

  @Override
  public T getNow(T fallback) {
    try {
      return super.getNow(fallback);
    } catch (CompletionException e) {
      throw seenBy(e);
    }
  }

  @Override
  public T get() throws InterruptedException, ExecutionException {
    try {
      return super.get();
    } catch (ExecutionException e) {
      throw seenBy(e);
    }
  }

  @Override
  public T get(long timeout, TimeUnit unit)
      throws InterruptedException, ExecutionException, TimeoutException {
    try {
      return super.get(timeout, unit);
    } catch (ExecutionException e) {
      throw seenBy(e);
    }
  }

  @Override
  public boolean isCompletedExceptionally() {
    return super.isCompletedExceptionally() && seenBy(true);
  }

  @Override
  public <U> CompletableFuture<U> handle(BiFunction<? super T, Throwable, ? extends U> callback) {
    return super.handle(seenBy(callback));
  }

  @Override
  public <U> CompletableFuture<U> handleAsync(
      BiFunction<? super T, Throwable, ? extends U> callback) {
    return super.handleAsync(seenBy(callback));
  }

  @Override
  public <U> CompletableFuture<U> handleAsync(
      BiFunction<? super T, Throwable, ? extends U> callback, Executor executor) {
    return super.handleAsync(seenBy(callback), executor);
  }

  @Override
  public CompletableFuture<T> whenComplete(BiConsumer<? super T, ? super Throwable> callback) {
    return super.whenComplete(seenBy(callback));
  }

  @Override
  public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> callback) {
    return super.whenCompleteAsync(seenBy(callback));
  }

  @Override
  public CompletableFuture<T> whenCompleteAsync(
      BiConsumer<? super T, ? super Throwable> callback, Executor executor) {
    return super.whenCompleteAsync(seenBy(callback), executor);
  }

  @Override
  public CompletableFuture<T> exceptionally(Function<Throwable, ? extends T> callback) {
    return super.exceptionally(seenBy(callback));
  }

  @Override
  public CompletableFuture<T> exceptionallyAsync(Function<Throwable, ? extends T> callback) {
    return super.exceptionallyAsync(seenBy(callback));
  }

  @Override
  public CompletableFuture<T> exceptionallyAsync(
      Function<Throwable, ? extends T> callback, Executor executor) {
    return super.exceptionallyAsync(seenBy(callback), executor);
  }

  @Override
  public CompletableFuture<T> exceptionallyCompose(
      Function<Throwable, ? extends CompletionStage<T>> callback) {
    return super.exceptionallyCompose(seenBy(callback));
  }

  @Override
  public CompletableFuture<T> exceptionallyComposeAsync(
      Function<Throwable, ? extends CompletionStage<T>> callback) {
    return super.exceptionallyComposeAsync(seenBy(callback));
  }

  @Override
  public CompletableFuture<T> exceptionallyComposeAsync(
      Function<Throwable, ? extends CompletionStage<T>> callback, Executor executor) {
    return super.exceptionallyComposeAsync(seenBy(callback), executor);
  }

  @Override
  public CompletableFuture<T> orTimeout(long timeout, TimeUnit unit) {
    return limitBy(new CompletableFuture<T>().orTimeout(timeout, unit));
  }

  @Override
  public CompletableFuture<T> completeOnTimeout(T value, long timeout, TimeUnit unit) {
    return limitBy(new CompletableFuture<T>().completeOnTimeout(value, timeout, unit));
  }

  /** The JDK would cancel its timer through {@code whenComplete}, and so pass for a caller. */
  private CompletableFuture<T> limitBy(CompletableFuture<T> timer) {
    timer.handle((value, error) -> error == null ? complete(value) : completeExceptionally(error));
    peek((value, error) -> timer.complete(null));
    return this;
  }

  /** A waiting thread and {@code allOf} show only as dependents that are no stages. */
  private boolean isAwaited() {
    List<Result<?>> known = stages == null ? List.of() : stages;
    return getNumberOfDependents() > known.size() || known.stream().anyMatch(Result::isAwaited);
  }

  /** Notes that the error reaches a caller by this means. */
  private <M> M seenBy(M means) {
    synchronized (root) {
      root.isSeen = true;
      if (root.discount != null) {
        root.discount.run();
        root.discount = null;
      }
    }
    return means;
  }
}
