package io.kelda.client;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Connections to a cluster, and the source of producers, readers and members.
 *
 * <p>It connects on first use. Threads may share a client, and one is enough for a program.
 */
public final class Client implements AutoCloseable {
  static final String VERSION =
      "kelda-java/"
          + Objects.requireNonNullElse(Client.class.getPackage().getImplementationVersion(), "dev");

  private final Nodes nodes;
  private final Set<Member> members = ConcurrentHashMap.newKeySet();
  private final Unseen unseen = new Unseen();
  private final Producers producers = new Producers(unseen);
  private final Writers writers = new Writers();
  private final AtomicBoolean isClosing = new AtomicBoolean();

  private Client(Nodes nodes) {
    this.nodes = nodes;
  }

  /**
   * {@return a builder of a client}
   *
   * @param servers addresses of nodes, each as {@code host:port}; commas or line breaks may join
   *     several. One may begin with {@code http://}, or with {@code https://}, which turns TLS on
   *     for all. With TLS, the JVM refuses a host name with {@code _}
   * @throws IllegalArgumentException if there is none, or one has another form
   */
  public static Builder builder(String... servers) {
    return new Builder(Addresses.parse(servers), Environment.NONE);
  }

  /**
   * Makes a builder with the settings of the variables that the command line reads. {@link
   * #builder} reads none of them.
   *
   * <ul>
   *   <li>KELDA_SERVER has the addresses; by default {@code 127.0.0.1:8080}.
   *   <li>KELDA_CA_FILE is {@link Builder#tls(Path)}, and KELDA_CERT_FILE with KELDA_KEY_FILE is
   *       {@link Builder#clientCertificate}.
   *   <li>KELDA_TOKEN is {@link Builder#token}, or KELDA_TOKEN_FILE is {@link Builder#tokenFile}.
   *       Without TLS, such a token goes only to this machine.
   * </ul>
   *
   * <p>A setting of the builder wins over its variables. A blank variable counts as unset, except
   * for KELDA_SERVER.
   *
   * @return the builder
   * @throws IllegalArgumentException if KELDA_SERVER is blank or malformed
   */
  public static Builder builderFromEnv() {
    return builderFrom(new Environment(System.getenv()));
  }

  static Builder builderFrom(Environment environment) {
    return new Builder(environment.addresses(), environment);
  }

  /** {@return the calls that manage topics, consumer groups, quotas and the cluster} */
  public Admin admin() {
    return new Admin(nodes);
  }

  /**
   * {@return a builder of a producer}
   *
   * @param topic the topic that it writes to
   */
  public Producer.Builder producer(String topic) {
    return new Producer.Builder(nodes, producers, unseen, topic);
  }

  /**
   * {@return a builder of one request that stores records, such as with an idempotency key}
   *
   * @param topic the topic that it writes to
   */
  public Append append(String topic) {
    return new Append(nodes, topic);
  }

  /**
   * {@return a builder of one request that changes several topics and consumer groups atomically}
   */
  public Transaction transact() {
    return new Transaction(admin());
  }

  /**
   * {@return a builder of one request that adds a job, unless one with its key waits or runs}
   *
   * @param topic the topic that it writes to
   * @param group the queue that runs the job. It must exist, and read the topic
   * @param uniqueKey 1 to 1,024 bytes, independent of the key of the record
   */
  public UniqueJob addJob(String topic, String group, String uniqueKey) {
    return new UniqueJob(admin(), topic, group, uniqueKey);
  }

  /**
   * {@return a builder of a reader}
   *
   * @param topic the topic that it reads
   */
  public Reader.Builder reader(String topic) {
    return new Reader.Builder(nodes, topic);
  }

  /**
   * {@return the calls that read and write by key}
   *
   * @param topic a topic with a key index
   */
  public KeyValue kv(String topic) {
    return new KeyValue(nodes, writers, topic);
  }

  /**
   * Opens a local table. It does not wait for the records.
   *
   * @param topic the topic that it follows
   * @return the table
   * @throws KeldaException such as UNKNOWN_TOPIC
   */
  public Table table(String topic) {
    return new Table(nodes, topic);
  }

  /**
   * {@return a builder of a member of a consumer group}
   *
   * @param group name of the consumer group; the first member creates it
   * @param topics the topics of this member, which the consumer group gains; none: all that it has
   * @throws IllegalArgumentException if a name is malformed
   */
  public Member.Builder member(String group, String... topics) {
    return new Member.Builder(nodes, members, unseen, group, List.of(topics));
  }

  /**
   * Closes the members, then the producers, then the connections. Readers and calls that still wait
   * fail with CANCELLED. Each producer has as long as in {@link Producer#close()}, all at the same
   * time.
   *
   * <p>In one of its handlers or callbacks it returns at once, and another thread does all this.
   *
   * @throws KeldaException as {@link Producer#close()} and {@link Member#close}, with further
   *     errors as suppressed ones; everything is closed all the same
   */
  @Override
  public void close() {
    members.forEach(Member::stop);
    boolean isFirst = !isClosing.getAndSet(true);
    if (!Worker.isCurrentOf(nodes)) {
      List<RuntimeException> failures = closeAll();
      failures.addAll(unseen.take());
      Unseen.raise(failures);
    } else if (isFirst) {
      // Nobody can catch these failures. The log has them, and a later close raises the unseen.
      Worker.closeLater(this::closeAll);
    }
  }

  private List<RuntimeException> closeAll() {
    var failures = new ArrayList<RuntimeException>();
    // Members first: their handlers may still produce, and open producers.
    members.forEach(member -> attempt(member::stopAndAwait, failures));
    failures.addAll(producers.close());
    nodes.close();
    return failures;
  }

  private static void attempt(Runnable step, List<RuntimeException> failures) {
    try {
      step.run();
    } catch (RuntimeException e) {
      failures.add(e);
    }
  }

  /** Settings of a client. */
  public static final class Builder {
    private final Addresses addresses;
    private final Environment environment;
    private long timeout = 60_000;
    private long followTimeout = Clock.NEVER;
    private boolean usesTls;
    private Path caFile;
    private Path certificateFile;
    private Path keyFile;
    private Token token = Token.NONE;
    private Path tokenFile;

    private Builder(Addresses addresses, Environment environment) {
      this.addresses = addresses;
      this.environment = environment;
    }

    /**
     * Limits all attempts of one call together, how long a reader tries to resume, how long a
     * member tries to join at first, and how long a member that stops waits for its last confirms.
     * Without this setting, a reader that follows and a watch of the cluster resume for ever, and
     * such a reader and a member also wait for a removed grant or for renewed credentials.
     *
     * @param timeout at least 1 ms; by default 60 s
     * @return this builder
     */
    public Builder timeout(Duration timeout) {
      this.timeout = Clock.timeout(timeout);
      followTimeout = this.timeout;
      return this;
    }

    /**
     * Turns TLS on, and trusts the roots of the JVM.
     *
     * @return this builder
     */
    public Builder tls() {
      usesTls = true;
      return this;
    }

    /**
     * Turns TLS on, and trusts only the given authorities. The file may be renewed, as with {@link
     * #clientCertificate}.
     *
     * @param caFile their certificates as PEM
     * @return this builder
     */
    public Builder tls(Path caFile) {
      this.caFile = Objects.requireNonNull(caFile);
      return tls();
    }

    /**
     * Turns TLS on, and shows a client certificate. The client reads the files again when they are
     * a second old, and after UNAUTHENTICATED. If they have changed, later calls and streams get
     * new connections. While a file is broken, or the key does not fit the certificate, the last
     * pair stays.
     *
     * @param certificateFile the chain as PEM
     * @param keyFile its key as PEM, in PKCS #8 without a password
     * @return this builder
     */
    public Builder clientCertificate(Path certificateFile, Path keyFile) {
      this.certificateFile = Objects.requireNonNull(certificateFile);
      this.keyFile = Objects.requireNonNull(keyFile);
      return tls();
    }

    /**
     * Sends {@code authorization: Bearer <token>} with each call.
     *
     * @param token printable ASCII
     * @return this builder
     */
    public Builder token(String token) {
      this.token = Token.of(token);
      tokenFile = null;
      return this;
    }

    /**
     * Takes the token from a file. The client reads it again when it is a second old, and after
     * UNAUTHENTICATED. If the token has changed then, the call is repeated.
     *
     * @param file has the token; white space and a byte order mark around it do not count
     * @return this builder
     */
    public Builder tokenFile(Path file) {
      tokenFile = Objects.requireNonNull(file);
      return this;
    }

    /**
     * {@return the client}
     *
     * @throws UncheckedIOException if a file cannot be read or is malformed
     * @throws IllegalArgumentException if an address has {@code http://} while TLS is on. After
     *     {@link Client#builderFromEnv}, for any wrong variable or file
     */
    public Client build() {
      try {
        return new Client(nodes());
      } catch (IOException | IllegalArgumentException e) {
        String variables = environment.summary();
        if (!variables.isEmpty()) {
          throw new IllegalArgumentException(
              e.getMessage() + " (the environment has " + variables + ")", e);
        }
        throw e instanceof IOException it ? new UncheckedIOException(it) : (RuntimeException) e;
      }
    }

    private Nodes nodes() throws IOException {
      Path roots = caFile == null ? environment.file(Environment.CA_FILE) : caFile;
      Path chain = keyFile == null ? environment.file(Environment.CERT_FILE) : certificateFile;
      Path key = keyFile == null ? environment.file(Environment.KEY_FILE) : keyFile;
      if ((chain == null) != (key == null)) {
        throw new IllegalArgumentException(
            "set both " + Environment.CERT_FILE + " and " + Environment.KEY_FILE + ", or neither");
      }
      boolean isSecure = addresses.usesTls(usesTls || roots != null || key != null);
      Token bearer = tokenFile == null ? token : Token.ofFile(tokenFile);
      if (bearer == Token.NONE) {
        bearer = environment.token(!isSecure && !addresses.areLoopback());
      }
      var tls = new Tls(isSecure, roots, chain, key);
      return new Nodes(addresses.servers(), tls, bearer, timeout, followTimeout);
    }
  }
}
