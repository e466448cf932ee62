import { LOG_LEVELS } from '../../base/logging/log.ts'
import { isoTime, type Timer } from '../../base/time.ts'
import { LOG_LIMIT_DEFAULT, logLineText } from '../../telemetry/contract/log-schemas.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { CredentialWatch } from '../server/credential-watch.ts'
import { AlertsFeed } from './alerts-feed.ts'
import type { DashboardSubscription } from './client-message.ts'
import { CLOSE_CODES, DashboardSocket, type DashboardSocketNeeds } from './dashboard-socket.ts'
import { DashboardState } from './dashboard-state.ts'
import { EventFeed } from './event-feed.ts'
import { LogFeed } from './log-feed.ts'
import { TextMessage } from './text-message.ts'
import type { Sources } from '../../access/rights/visible-sources.ts'

const UPDATE_EVERY_MS = 4_000
/** Each client is pinged once per this many updates, to check that it is still connected. */
const PROBE_EVERY_UPDATES = 8

const NO_LOG = { page: { lines: [], total: 0, latest: undefined }, sources: { nodes: [], loggers: [] } }

type AudienceNeeds = Sources & Pick<RouteNeeds, 'clock' | 'log' | 'authenticator' | 'dashboards' | 'deployments'>

/** Sends updates to the open dashboards of users who may view the same projects. */
export class DashboardAudience {
  readonly #needs: AudienceNeeds
  readonly #onEmpty: () => void
  readonly #watch: CredentialWatch
  readonly #sockets = new Set<DashboardSocket>()
  /** Sockets whose messages also carry the full `metrics` and `history` at the top level, for clients that do not merge deltas. */
  readonly #withSnapshot = new WeakSet<DashboardSocket>()
  readonly #state: DashboardState | undefined
  readonly #logs: LogFeed | undefined
  readonly #events: EventFeed | undefined
  readonly #alerts: AlertsFeed | undefined
  #timer: Timer | undefined
  #updates = 0
  #isStopped = false

  constructor(needs: AudienceNeeds, onEmpty: () => void) {
    const { dashboard, logs, timeline, alerts, clock, log } = needs
    this.#needs = needs
    this.#onEmpty = onEmpty
    this.#watch = new CredentialWatch(needs)
    this.#state = dashboard && new DashboardState({ ...needs, dashboard })
    this.#logs = logs && new LogFeed({ logs, clock, log })
    this.#events = timeline && new EventFeed({ timeline, clock, log })
    this.#alerts = alerts && new AlertsFeed({ alerts, clock, sockets: this.#sockets })
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#alerts?.stop()
    for (const socket of this.#sockets) socket.close(CLOSE_CODES.goingAway, 'the node is stopping')
  }

  open(opened: Pick<DashboardSocketNeeds, 'webSocket' | 'stream' | 'opener'>, isCompact: boolean): void {
    const { clock } = this.#needs
    const socket = new DashboardSocket({
      ...opened,
      after: (delayMs, fn) => clock.after(delayMs, fn),
      onSubscribe: (subscription) => void this.#subscribe(socket, subscription),
      onClose: (isCut) => {
        unsubscribe()
        this.#sockets.delete(socket)
        this.#needs.dashboards.open--
        if (isCut) this.#needs.dashboards.cut++
        if (this.#sockets.size === 0) this.#onEmpty()
      },
    })
    const unsubscribe = this.#watch.follow(opened.opener, () =>
      socket.close(CLOSE_CODES.notAllowed, 'the session has expired or was revoked; sign in again'),
    )
    if (this.#sockets.size === 0) {
      this.#state?.refresh()
      this.#armTimer()
    }
    this.#sockets.add(socket)
    if (!isCompact) this.#withSnapshot.add(socket)
    this.#needs.dashboards.open++
    void this.#sendInitial(socket)
  }

  /** Sends the `initial` message. Never rejects. */
  async #sendInitial(socket: DashboardSocket): Promise<void> {
    const { clock, membership } = this.#needs
    const { page, sources } = (await this.#logs?.readEnd()) ?? NO_LOG
    const { name, role } = socket.opener.caller
    const nodes = membership.members().map(({ record }) => record.nodeId)
    const known = [...new Set([...nodes, ...sources.nodes])].sort()
    const cursor = JSON.stringify(String(page.latest ?? 0))
    const rest = { total: page.total, limit: LOG_LIMIT_DEFAULT, offset: 0, nodes: known }
    const parts = [
      `"me":${JSON.stringify({ name, role })}`,
      this.#state?.initial(socket.nodes),
      `"logs":{"logs":[${page.lines.map(logLineText).join()}],${JSON.stringify(rest).slice(1)}`,
      `"log_sources":${JSON.stringify({ nodes: known, loggers: sources.loggers, log_levels: LOG_LEVELS })}`,
      `"cursor":${cursor}`,
    ].filter((part) => part !== undefined)
    const head = `{"type":"initial","timestamp":${JSON.stringify(isoTime(clock.wallMs()))},"cursor":${cursor}`
    socket.send(new TextMessage(`${head},"data":{${parts.join()}}${this.#snapshotFor(socket)}}`))
    socket.isOpened = true
    // Use the client's subscription if it has sent one. Otherwise send all new lines.
    if (socket.wanted) await this.#subscribe(socket, socket.wanted)
    else this.#logs?.follow(socket, {}, page.latest)
  }

  /** Never rejects. */
  async #subscribe(socket: DashboardSocket, requested: DashboardSubscription): Promise<void> {
    socket.nodes = requested.nodes
    socket.wanted = requested
    this.#withSnapshot.delete(socket)
    if (!socket.isOpened) return
    if (requested.alerts) this.#alerts?.publish(socket)
    await Promise.all([this.#logs?.subscribe(socket, requested), this.#events?.subscribe(socket, requested)])
  }

  /** Schedules the next update. There is only ever one timer, even if a socket opens during an update. */
  #armTimer(): void {
    this.#timer?.cancel()
    this.#timer = this.#needs.clock.after(UPDATE_EVERY_MS, () => void this.#update())
  }

  /** Sends an update to every dashboard. Never rejects. */
  async #update(): Promise<void> {
    await this.#logs?.poll()
    if (this.#sockets.size === 0 || this.#isStopped) return
    try {
      this.#updateAll()
    } catch (error) {
      this.#needs.log.error('Failed to update dashboards', { error })
    }
    this.#armTimer()
  }

  #updateAll(): void {
    this.#state?.refresh()
    this.#updates++
    const messages = new Map<string, TextMessage>()
    for (const socket of this.#sockets) {
      socket.resetMessageCount()
      if (!socket.isOpened) continue
      this.#logs?.catchUp(socket)
      this.#events?.catchUp(socket)
      const key = JSON.stringify([socket.cursor, socket.nodes, this.#withSnapshot.has(socket)])
      let message = messages.get(key)
      if (!message) messages.set(key, (message = this.#updateMessage(socket)))
      socket.update(message)
    }
    // No change event fires when a silence expires, so check on every update.
    this.#alerts?.publish()
    if (this.#updates % PROBE_EVERY_UPDATES === 0) for (const socket of this.#sockets) socket.probe()
  }

  #snapshotFor(socket: DashboardSocket): string {
    return this.#state && this.#withSnapshot.has(socket) ? `,${this.#state.snapshot()}` : ''
  }

  #updateMessage(socket: DashboardSocket): TextMessage {
    const { cursor, nodes } = socket
    const timestamp = JSON.stringify(isoTime(this.#needs.clock.wallMs()))
    const data = this.#state?.update(nodes) ?? ''
    return new TextMessage(
      `{"type":"update","timestamp":${timestamp},"data":{${data}}${this.#snapshotFor(socket)},"cursor":"${cursor}"}`,
    )
  }
}
