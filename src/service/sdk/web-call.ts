import type { Server } from 'node:http'
import type { UserRole } from '../../base/cluster/identity.ts'
import type { ServiceRuntime } from './service-runtime.ts'

/** Context of an HTTP request, passed to `fetch` along with the `Request`. */
export interface WebCall {
  /** The signed-in user, if the site requires sign-in. Otherwise both fields are undefined. */
  readonly caller: { readonly name?: string | undefined; readonly role?: UserRole | undefined }
  /** IP address of the client, even if the request came through a gateway. */
  readonly clientAddress: string
  /** Trace ID of the request. It is the same on every hop and in every related log line. */
  readonly traceId: string
  /** The service's runtime, bound to this request. */
  readonly service: ServiceRuntime
}

/** Handlers for HTTP requests. You can define both, so that `fetch` handles requests and `serve` adds WebSockets. */
export interface WebHandlers {
  /**
   * Handles an HTTP request. Request and response bodies are streamed, and `request.signal` is aborted if the client disconnects. Return
   * undefined to serve the `web.fallback` page from `manifest.json`, or a 404 if there is none.
   */
  fetch?(request: Request, call: WebCall): Response | undefined | Promise<Response | undefined>
  /**
   * Receives the Node.js HTTP server before the first request. Use `server.on('request', app)` for Express, or `server.on('upgrade', …)` for
   * WebSockets. Do not call `listen`: the node passes connections to the server.
   */
  serve?(server: Server, service: ServiceRuntime): unknown
}
