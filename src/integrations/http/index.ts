/** The store over HTTP and JSON. */

export { httpHandler } from "./handler.ts";
export type { HttpHandler, HttpOptions } from "./handler.ts";
export { openApiDocument } from "./openapi.ts";
export { serveHttp } from "./server.ts";
export type { HttpServer, HttpServerOptions } from "./server.ts";
