package io.kelda.client;

import io.grpc.ChannelCredentials;
import io.grpc.InsecureChannelCredentials;
import io.grpc.TlsChannelCredentials;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;

/** The credentials of connections: none, or TLS with files that may change. */
final class Tls {
  private static final Log LOG = new Log(Tls.class);
  private static final long FRESH_MS = 1_000;

  /** The texts of the files. That of a file which was not given is empty. */
  private record Contents(String roots, String chain, String key) {}

  private final Path caFile;
  private final Path certificateFile;
  private final Path keyFile;

  /** Why the certificate at an address has failed last. */
  private final Map<String, CertificateException> rejections = new ConcurrentHashMap<>();

  private Contents contents;
  private ChannelCredentials credentials;
  private long readAt = Clock.now();

  /** A file may be null. */
  Tls(boolean isOn, Path caFile, Path certificateFile, Path keyFile) throws IOException {
    this.caFile = caFile;
    this.certificateFile = certificateFile;
    this.keyFile = keyFile;
    contents = readAll();
    credentials = isOn ? parse(contents) : InsecureChannelCredentials.create();
  }

  /** Whether the client has a certificate, whose files may change. */
  boolean isRenewable() {
    return certificateFile != null;
  }

  /** The same object until the files change. */
  synchronized ChannelCredentials current() {
    if (Clock.now() - readAt >= FRESH_MS) {
      refresh();
    }
    return credentials;
  }

  /** Whether there are other credentials now than those that were refused. */
  synchronized boolean hasReplaced(ChannelCredentials refused) {
    refresh();
    return credentials != refused;
  }

  /** The next attempt reads the files again. */
  synchronized void expire() {
    readAt = Clock.now() - FRESH_MS;
  }

  /** Why the certificate at an address has failed since the last question; null if it has not. */
  CertificateException takeRejection(String address) {
    return rejections.remove(withoutBrackets(address));
  }

  private static String withoutBrackets(String address) {
    return address.replace("[", "").replace("]", "");
  }

  private void refresh() {
    readAt = Clock.now();
    if (isPipe(caFile) || isPipe(certificateFile) || isPipe(keyFile)) {
      return;
    }
    try {
      Contents fresh = readAll();
      if (!fresh.equals(contents)) {
        credentials = parse(fresh);
        contents = fresh;
      }
    } catch (IOException e) {
      // Their writer may be replacing them just now.
      LOG.warn("the last files of TLS stay in use: {}", e.toString());
    }
  }

  /** Whether a second read could find nothing, or wait for ever. */
  private static boolean isPipe(Path file) {
    return file != null && Files.exists(file) && !Files.isRegularFile(file);
  }

  private Contents readAll() throws IOException {
    return new Contents(read(caFile), read(certificateFile), read(keyFile));
  }

  private ChannelCredentials parse(Contents texts) throws IOException {
    var tls = TlsChannelCredentials.newBuilder();
    if (caFile != null) {
      firstPublicKey(caFile, texts.roots());
    }
    try {
      InputStream roots = caFile == null ? null : stream(texts.roots());
      tls.trustManager(Trust.of(roots, (peer, why) -> rejections.put(withoutBrackets(peer), why)));
    } catch (GeneralSecurityException e) {
      throw new IOException("cannot use the trusted certificates: " + e.getMessage(), e);
    }
    if (certificateFile != null) {
      if (!isPair(firstPublicKey(certificateFile, texts.chain()), texts.key())) {
        throw new IOException(
            keyFile
                + " must have the RSA or EC key of "
                + certificateFile
                + " in PKCS #8 without a password");
      }
      tls.keyManager(stream(texts.chain()), stream(texts.key()));
    }
    ChannelCredentials parsed = tls.build();
    try {
      // gRPC parses the files only for a channel. This one never connects.
      Channels.builder("localhost:1", parsed);
    } catch (RuntimeException e) {
      throw new IOException("gRPC cannot use the files of TLS: " + e.getMessage(), e);
    }
    return parsed;
  }

  private static PublicKey firstPublicKey(Path file, String pem) throws IOException {
    try {
      var der = new ByteArrayInputStream(firstBlock(pem, "CERTIFICATE"));
      return CertificateFactory.getInstance("X.509").generateCertificate(der).getPublicKey();
    } catch (CertificateException | IllegalArgumentException e) {
      throw new IOException(file + " has no certificate in PEM", e);
    }
  }

  private static boolean isPair(PublicKey publicKey, String privatePem) {
    String kind = publicKey.getAlgorithm();
    try {
      var encoded = new PKCS8EncodedKeySpec(firstBlock(privatePem, "PRIVATE KEY"));
      var signature = Signature.getInstance("SHA256with" + (kind.equals("EC") ? "ECDSA" : kind));
      signature.initSign(KeyFactory.getInstance(kind).generatePrivate(encoded));
      byte[] signed = signature.sign();
      signature.initVerify(publicKey);
      return signature.verify(signed);
    } catch (GeneralSecurityException | IllegalArgumentException e) {
      return false;
    }
  }

  /** Empty if there is none. */
  private static byte[] firstBlock(String pem, String label) {
    var block = Pattern.compile("-BEGIN " + label + "-+([^-]+)-+END ").matcher(pem);
    return Base64.getMimeDecoder().decode(block.find() ? block.group(1) : "");
  }

  private static String read(Path file) throws IOException {
    return file == null ? "" : Text.trim(Text.decode(Files.readAllBytes(file)));
  }

  private static InputStream stream(String text) {
    return new ByteArrayInputStream(text.getBytes(StandardCharsets.US_ASCII));
  }
}
