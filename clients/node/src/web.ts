/**
 * The client for browsers, over gRPC-Web. Start with {@link WebClient}.
 *
 * A later version may add optional properties to options, properties to results and messages, and
 * members to unions and enums. Give each `switch` a `default` without a check for `never`, and build
 * messages with `create`.
 *
 * @module @kelda/client/web
 */

/// <reference lib="esnext.disposable" preserve="true" />

export * from "./shared.js";
export { type ProduceOptions, WebClient } from "./web-client.js";
