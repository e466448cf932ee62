import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { GatewaySettings } from '../contract/gateway-settings.ts'
import { UserAdmission } from './admission.ts'
import { RetainedAssets } from './assets/retained-assets.ts'
import { Compression } from './compression.ts'
import { HEADER_BYTES_MAX } from './listeners.ts'
import { NodeCalls } from './node-calls.ts'
import { Proxy } from './proxy.ts'
import { GatewayReadiness } from './readiness.ts'
import { RequestLog } from './request-log.ts'
import { Traffic } from './traffic.ts'
import { Tunnels } from './tunnels.ts'

const CONNECTIONS_MAX = 256

export interface PrivateGateway extends Disposable {
  /** It speaks plain HTTP there, on 127.0.0.1. */
  port: number
  /** Call it with the same plan whenever the services may have moved. */
  applySettings(settings: GatewaySettings): void
}

/** Runs the proxy of a gateway in this process, for one client. It has no certificates and no logins. */
export async function startPrivateGateway(
  { clock: sharedClock, random, log }: { clock: Clock; random: Random; log: Logger },
  settings: GatewaySettings,
): Promise<PrivateGateway> {
  const periodic: Timer[] = []
  const needs = { clock: withRecordedTimers(sharedClock, periodic), random, log }
  const tunnels = new Tunnels({
    ...needs,
    callBack: () => Promise.reject(new Error('this gateway has no public port')),
  })
  const proxy = new Proxy({
    ...needs,
    tunnels,
    traffic: new Traffic({ ...needs, log: new RequestLog({ ...needs, log: { info: () => {}, warning: () => {} } }) }),
    admission: new UserAdmission({ ...needs, questions: new NodeCalls(needs.clock, () => {}) }),
    readiness: new GatewayReadiness({ ...needs, probe: async () => {} }),
    assets: new RetainedAssets(needs),
    compression: new Compression(),
  })
  tunnels.applySettings(settings)
  proxy.applyPlan(settings.plan)

  const server = createServer({ requestTimeout: 0, maxHeaderSize: HEADER_BYTES_MAX }, (request, response) => {
    proxy.handleRequest(request, response).catch(() => response.destroy())
  })
  server.on(
    'upgrade',
    (request, socket, head) => void proxy.upgrade(request, socket, head).catch(() => socket.destroy()),
  )
  server.maxConnections = CONNECTIONS_MAX

  const sockets = new Set<Socket>()
  server.on('connection', (socket) => sockets.add(socket.once('close', () => sockets.delete(socket))))
  await once(server.listen(0, '127.0.0.1'), 'listening')

  return {
    port: (server.address() as AddressInfo).port,
    applySettings: (next) => tunnels.applySettings(next),
    [Symbol.dispose]() {
      server.close()
      for (const socket of sockets) socket.destroy()
      for (const timer of periodic) timer.cancel()
      tunnels.close()
    },
  }
}

/** The parts of a gateway expect their periodic timers to end with the process. */
function withRecordedTimers(clock: Clock, periodic: Timer[]): Clock {
  return {
    nowMs: () => clock.nowMs(),
    wallMs: () => clock.wallMs(),
    after: (delayMs, fn) => clock.after(delayMs, fn),
    every(...request) {
      const timer = clock.every(...request)
      periodic.push(timer)
      return timer
    },
  }
}
