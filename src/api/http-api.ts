import type { Component } from '../base/component.ts'
import { RpcError } from '../base/errors.ts'
import type { Logger } from '../base/logging/log.ts'
import { PORT_FORWARD_PROTOCOL } from '../gateway/index.ts'
import type { FallbackHandler, UpgradeHandler } from '../transport/index.ts'
import { createChangeFeed } from './server/change-feed.ts'
import { forgetCoordinatorHeaders } from './server/coordinator-headers.ts'
import { RequestGuard } from './server/request-guard.ts'
import { createHealthRoute } from './cluster/health.ts'
import type { HttpApp } from './http-app.ts'
import type { HttpApiNeeds, HttpApiOptions, RouteNeeds } from './http-needs.ts'
import { loadHttpApp } from './load-http-app.ts'
import { writeProblem } from './server/problem.ts'
import { MemberFeed } from './cluster/member-feed.ts'
import { createRequestCounts } from './server/request-counts.ts'
import { createRpcRoute } from './services/rpc-route.ts'
import { traceIdOf } from './server/trace.ts'
import { createWatcherSlots } from './server/watcher-slots.ts'
import type { DashboardHub } from './dashboard/dashboard-hub.ts'
import { Rights } from '../access/rights/rights.ts'

/** Loads the application that handles everything except the fast path. */
type LoadApp = (needs: RouteNeeds) => Promise<HttpApp>

/**
 * A node's HTTP API, which serves every path except the one for channels between nodes. The API has no socket of its own. After
 * `start`, the transport passes requests to it. The transport handles `POST /rpc` and `GET /health` directly, without Fastify (the fast path).
 * The other routes and their libraries (about 7 MB) are loaded on first use.
 */
export class HttpApi implements Component {
  readonly name = 'http'
  #needs: RouteNeeds
  /** Settles once the applications of replaced components have been closed. */
  #closed: Promise<unknown> = Promise.resolve()
  readonly #log: Logger
  readonly #loadApp: LoadApp
  #app: HttpApp | undefined
  #loading: Promise<HttpApp> | undefined
  #sockets: Promise<DashboardHub> | undefined
  #isStopped = false

  constructor(needs: HttpApiNeeds, options: HttpApiOptions, loadApp: LoadApp = loadHttpApp) {
    this.#loadApp = loadApp
    this.#log = needs.log.child('HTTP')
    this.#needs = {
      ...needs,
      ...options,
      log: this.#log,
      gate: new RequestGuard(needs),
      counts: createRequestCounts(),
      dashboards: { open: 0, cut: 0 },
      feed: new MemberFeed(needs),
      watchers: createWatcherSlots(),
      deploymentFeed: undefined,
    }
  }

  async start(_signal: AbortSignal): Promise<void> {
    const { transport, membership } = this.#needs
    this.#startFeeds()
    const nodeId = (): string => membership.self().record.nodeId
    transport.route(
      'POST',
      '/rpc',
      createRpcRoute({ ...this.#needs, rightsOf: (caller) => new Rights(this.#needs, caller) }),
    )
    const health = createHealthRoute({ ...this.#needs, nodeId })
    transport.route('GET', '/health', health)
    transport.route('HEAD', '/health', health)
    transport.fallback(this.#onRequest)
    transport.onUpgrade(this.#onUpgrade)
  }

  /** Rejects new requests with 503 and completes long polls. The transport waits for in-flight responses. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all([this.#closeApp(), this.#closed])
    forgetCoordinatorHeaders(this.#needs.membership)
  }

  /**
   * Serves later requests with other components, because the node has gained or lost a coordinator's parts. Streams and long polls are
   * completed; other requests in flight continue with the former components.
   */
  replace(needs: HttpApiNeeds): void {
    if (this.#isStopped) return
    const closing = this.#closeApp().catch((error: unknown) => this.#log.warning('Failed to close routes', { error }))
    this.#closed = this.#closed.then(() => closing)
    this.#app = this.#loading = this.#sockets = undefined
    const { assetsDirectory, log, gate, counts, dashboards, watchers } = this.#needs
    const retained = { assetsDirectory, log, gate, counts, dashboards, watchers }
    this.#needs = { ...needs, ...retained, feed: new MemberFeed(needs), deploymentFeed: undefined }
    this.#startFeeds()
  }

  #startFeeds(): void {
    const { feed, clock, deployments } = this.#needs
    feed.start()
    if (deployments) this.#needs.deploymentFeed = createChangeFeed({ clock, stopped: feed.stopped }, deployments)
  }

  async #closeApp(): Promise<void> {
    this.#needs.feed.stop()
    const [sockets, app] = await Promise.all([this.#sockets, this.#loading?.catch(() => undefined)])
    sockets?.stop()
    await app?.close()
  }

  readonly #onRequest: FallbackHandler = (request, response) => {
    if (this.#isStopped) this.#refuse(new RpcError('P2P_HTTP_STOPPING', 'The node is stopping'), request, response)
    else if (this.#app) this.#app.handle(request, response)
    else void this.#load(request, response)
  }

  readonly #onUpgrade: UpgradeHandler = (request, socket, head) => void this.#upgrade(request, socket, head)

  /** Never rejects. */
  async #upgrade(...[request, socket, head]: Parameters<UpgradeHandler>): Promise<void> {
    try {
      const needs = this.#needs
      if (request.headers.upgrade === PORT_FORWARD_PROTOCOL) {
        const { acceptForward } = await import('./services/port-forwards.ts')
        return await acceptForward(needs, request, socket)
      }
      this.#sockets ??= import('./dashboard/dashboard-hub.ts').then(({ DashboardHub }) => new DashboardHub(needs))
      await (await this.#sockets).upgrade(request, socket, head)
    } catch (error) {
      this.#log.error('Failed to upgrade a connection', { error })
      socket.destroy()
    }
  }

  async #load(...[request, response]: Parameters<FallbackHandler>): Promise<void> {
    this.#loading ??= this.#loadApp(this.#needs)
    const loading = this.#loading
    try {
      const app = await loading
      if (this.#loading === loading) this.#app = app
    } catch (error) {
      // Loading may have failed because an upgrade is replacing the files, so try again on the next request. Every request that was waiting
      // for the load reaches this point, but only the first one resets the state.
      if (this.#loading === loading) {
        this.#loading = undefined
        this.#log.error('Failed to load the HTTP application; retrying on the next request', { error })
      }
      const message =
        "The node failed to load its HTTP API and will retry on the next request. See the node's log for the cause"
      this.#refuse(new RpcError('P2P_HTTP_STARTING', message, { retry_after_s: 1 }), request, response)
      return
    }
    this.#onRequest(request, response)
  }

  #refuse(error: unknown, ...[request, response]: Parameters<FallbackHandler>): void {
    const path = (request.url ?? '').split('?', 1)[0] as string
    writeProblem(response, error, { path, traceId: traceIdOf(request.headers, this.#needs.random) })
  }
}
