/**
 * The client for browsers, over gRPC-Web. Start with {@link WebClient}.
 *
 * @module @kelda/client/web
 */

/// <reference lib="esnext.disposable" preserve="true" />

export * from "./shared.js";
export { type ProduceOptions, WebClient } from "./web-client.js";
