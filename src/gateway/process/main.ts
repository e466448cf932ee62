import { messageOf } from '../../base/errors.ts'
import { CRASH_MESSAGES } from '../../base/logging/crash-messages.ts'
import type { LogFields, Logger, LogLevel } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, delay } from '../../base/time.ts'
import type { GatewayCommand, GatewayProcessMessage } from '../contract/gateway-settings.ts'
import { DRAIN_MS_MAX, LAST_MS_MAX, NOTICE_MS } from '../shutdown.ts'
import { UserAdmission } from './admission.ts'
import { RetainedAssets } from './assets/retained-assets.ts'
import { DialBacks } from './dial-backs.ts'
import { Compression } from './compression.ts'
import { GatewayServers } from './listeners.ts'
import { NodeCalls } from './node-calls.ts'
import { Proxy } from './proxy.ts'
import { ProxyProtocol } from './proxy-protocol.ts'
import { GatewayReadiness } from './readiness.ts'
import { RequestLog } from './request-log.ts'
import { Traffic } from './traffic.ts'
import { Tunnels } from './tunnels.ts'
import { assert } from '../../base/assert.ts'
import type { GatewayPlan } from '../contract/gateway-admin.ts'

/** File descriptors of the listening sockets inherited from the node. */
const PORT_FDS = { http: 4, https: 5 } as const
const SECOND_ADDRESS_FDS = { http: 6, https: 7 } as const

/** Interval between traffic reports. */
const REPORT_MS = 2_000
/** The lines of this period are sent together. Waking the shim and the node for each would cost more than its request. */
const LINES_MS = 100
/** Minimum time between two log lines about uncaught errors. */
const UNCAUGHT_LOG_MS = 1_000

/** The IPC link between the gateway process and its node. */
export interface NodeLink {
  /** Whether the node has bound the ports on a second address too. */
  hasSecondAddress?: boolean
  send(report: GatewayProcessMessage): void
  onCommand(listener: (command: GatewayCommand) => void): void
  /** Routes uncaught errors to the listener instead of letting them crash the process. */
  onUncaught(listener: (error: unknown) => void): void
}

/** Runs a gateway, which proxies external requests to services. The node supplies the hosts and the services' locations. */
export function runGateway(
  needs: { clock: Clock; random: Random; log: Logger },
  link: NodeLink,
  exit: () => void,
): void {
  const questions = new NodeCalls(needs.clock, (question) => link.send(question))
  const callBacks = new DialBacks({ ...needs, questions })
  const tunnels = new Tunnels({ ...needs, callBack: callBacks.connect.bind(callBacks) })
  const lines: GatewayProcessMessage[] = []
  const sendLines = (): void => lines.splice(0).forEach((line) => link.send(line))
  // Send log lines directly to the node, because there may be hundreds per second. The node's logger sanitises them.
  const write = (level: LogLevel) => (message: string, fields: LogFields) => {
    if (lines.push({ type: 'log', logger: 'Requests', level, message, fields }) === 1)
      needs.clock.after(LINES_MS, sendLines)
  }
  const requests = new RequestLog({ ...needs, log: { info: write('INFO'), warning: write('WARNING') } })
  const traffic = new Traffic({ ...needs, log: requests })
  const admission = new UserAdmission({ ...needs, questions })
  const readiness = new GatewayReadiness({
    ...needs,
    probe: async (service, node) => tunnels.release(service, await tunnels.open(service, node), false),
  })
  const proxyProtocol = new ProxyProtocol(needs)
  const assets = new RetainedAssets(needs)
  const proxy = new Proxy({ ...needs, tunnels, traffic, admission, readiness, assets, compression: new Compression() })
  const listeners = new GatewayServers({ ...needs, callBacks, traffic, proxyProtocol }, proxy)
  let isListening = false
  let uncaughtLoggedMs = -Infinity

  /** Last resort: a bug triggered by one request must not close the connections of every host. */
  function logUncaught(error: unknown): void {
    if (needs.clock.nowMs() - uncaughtLoggedMs < UNCAUGHT_LOG_MS) return
    uncaughtLoggedMs = needs.clock.nowMs()
    const stack = error instanceof Error ? error.stack : undefined
    needs.log.error(CRASH_MESSAGES.gatewayError, { reason: stack ?? messageOf(error) })
  }

  async function report(): Promise<void> {
    requests.reportUnlogged()
    sendLines()
    const connections = await listeners.connections()
    link.send({
      type: 'traffic',
      connections,
      hosts: [...traffic.take()],
      waits: traffic.waitTimes.take(needs.clock.nowMs()),
      routes: traffic.routes.take(),
      misses: traffic.takeMisses(),
      clients: traffic.clients.take(),
    })
  }

  async function end({ isNodeStopping = false, isReplaced = false }): Promise<void> {
    proxy.beginShutdown()
    // Give load balancers time to notice the shutdown, unless nothing has ever polled the readiness endpoint.
    const { isWatched } = readiness
    if (isWatched && !isReplaced) await delay(needs.clock, NOTICE_MS)
    // Without a load balancer, closed ports turn clients away, so they stay open while a slow response delays the restart.
    const staysOpen = isNodeStopping && !isWatched
    if (staysOpen) await listeners.untilNoneIsSlow(DRAIN_MS_MAX)
    await listeners.closePorts()
    link.send({ type: 'closed' })
    await (staysOpen ? listeners.end(LAST_MS_MAX.request, LAST_MS_MAX.download) : listeners.end(DRAIN_MS_MAX))
    await report()
    tunnels.close()
    exit()
  }

  let plan: GatewayPlan | undefined
  link.onCommand((command) => {
    if (command.type === 'stop') {
      void end(command)
      return
    }
    if (command.type === 'answer') {
      questions.answer(command)
      return
    }
    if (command.type === 'revoked') {
      tunnels.disconnect(command.nodeId)
      return
    }
    if (command.type === 'sign-ins') {
      admission.applyFacts(command.facts)
      return
    }
    if (command.type === 'nodes') {
      assert(plan, 'the node must send a plan first')
      tunnels.applySettings({ ...command.settings, plan })
      readiness.applySettings({ ...command.settings, plan })
      return
    }
    const { settings } = command
    plan = settings.plan
    tunnels.applySettings(settings)
    admission.applyPlan(settings.plan, settings.cluster)
    proxy.applyPlan(settings.plan, settings.traceRatio)
    readiness.applySettings(settings)
    proxyProtocol.setSenders(settings.plan.gateway.proxyProtocol ?? [])
    listeners.setCertificates(settings.plan.certificates, settings.plan.identity)
    if (isListening) return
    isListening = true
    listeners.listen(PORT_FDS)
    if (link.hasSecondAddress) listeners.alsoListen(SECOND_ADDRESS_FDS)
    needs.clock.every(REPORT_MS, () => void report())
    link.onUncaught(logUncaught)
    link.send({ type: 'ready' })
  })
}
