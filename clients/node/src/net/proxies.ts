// Names the proxy and its setting in errors that the transport describes only in terms of HTTP/2.

const STATUS = /^HTTP (\d+)$/;
/** Node also reports a lost connection as CANCEL. */
const RESET = /stream closed with error code (NGHTTP2_)?(INTERNAL|PROTOCOL|NO)_ERROR/i;
const HTTP_1 = /^Protocol error$|no application protocol/;
const TIMEOUTS =
  "grpc_read_timeout and client_body_timeout in nginx, or timeout server and timeout client in HAProxy";
const ADVICE: Record<string, string> = {
  408: `raise ${TIMEOUTS}`,
  413: "the request exceeds its limit: raise that, such as client_max_body_size in nginx",
  502: "it reaches no node over HTTP/2: check grpc_pass in nginx, or `proto h2` in HAProxy",
  503: "it has no node that serves: check its backends",
  504: `no node has answered it in time: check its backends, or raise ${TIMEOUTS}`,
};
const CUT = `the stream was reset, probably by a proxy: check its limits, such as client_max_body_size, ${TIMEOUTS}`;
const NO_HTTP_2 =
  "the peer does not speak HTTP/2; if it is a proxy, set http2 in nginx, or `proto h2` in HAProxy";

/** Returns the text for a failure that has no status of the broker. */
export function explain(message: string): string {
  const [, status] = STATUS.exec(message) ?? [];
  if (status) {
    const advice = ADVICE[status] ?? "check that it passes gRPC on to the nodes";
    return `a proxy answered with ${message}; ${advice}`;
  }
  if (HTTP_1.test(message)) return `${NO_HTTP_2} (${message})`;
  return RESET.test(message) ? `${CUT} (${message})` : message;
}

/** Whether something between the client and the broker has ended a stream, but not its connection. */
export function isCut({ message }: Error): boolean {
  return message.includes(CUT);
}
