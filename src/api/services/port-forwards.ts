import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { createConnection } from 'node:net'
import type { Duplex } from 'node:stream'
import { RpcError } from '../../base/errors.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import { acceptTunnels, PORT_FORWARD_PROTOCOL, serveForward } from '../../gateway/index.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import { CredentialWatch } from '../server/credential-watch.ts'
import { problemOf } from '../server/problem.ts'
import { refuseUpgrade } from '../server/refuse-upgrade.ts'
import { recordRejectedToken } from '../server/rejected-tokens.ts'
import { traceIdOf } from '../server/trace.ts'
import { rehearsalOf } from '../../access/projects/rehearsal-rights.ts'
import { previewProjectOf } from '../../pushes/contract/previews.ts'
import { Rights } from '../../access/rights/rights.ts'

const PORT_PATH = /^\/services\/([\w-]{1,63})\/forward\/([\w.-]{1,63})$/
const SITE_PATH = /^\/api\/previews\/([\w-]{1,63})\/([\w-]{1,63})\/site$/

type Connect = Parameters<typeof serveForward>[2]

/** What a path asks for. */
interface Forward {
  route: 'GET /services/{name}/forward/{port}' | 'GET /api/previews/{project}/{name}/site'
  /** As the audit log names it. */
  target: string
  /** Checks the caller's rights. @param cleanups are disposed of when the connection ends */
  open(rights: Rights, cleanups: DisposableStack): Promise<Connect>
}

/** Authorises, audits and serves a connection of `p2p forward` or `p2p try`. Never rejects. */
export async function acceptForward(needs: RouteNeeds, request: IncomingMessage, socket: Duplex): Promise<void> {
  const { gate, transport, random, audit, counts, watchers, clock, feed } = needs
  const { headers, url: path = '' } = request
  const connection = transport.facts(request)
  const forward = portForward(needs, path) ?? siteForward(needs, path)
  const { route = 'GET /services/{name}/forward/{port}', target = '' } = forward ?? {}
  const traceId = traceIdOf(headers, random)
  const action = { act: route, from: connection.remoteAddress, traceId, target }
  socket.on('error', () => {})
  const cleanups = new DisposableStack()
  let who: string | undefined
  try {
    if (!forward) throw new RpcError('P2P_HTTP_NOT_FOUND', 'Expected /services/NAME/forward/PORT')
    const caller = await gate.admit(route, { headers, connection })
    who = principalLabel(caller)
    cleanups.use(watchers.take(caller))
    const connect = await forward.open(new Rights(needs, caller), cleanups)
    const end = await audit?.begin({ ...action, who })
    void end?.('succeeded', '101')
    counts.add(route, 101)
    const take = (): void => {
      const session = serveForward(socket, clock, connect)
      const close = (): void => session.destroy(new Error('the forward has ended'))
      cleanups.defer(new CredentialWatch(needs).follow({ headers, connection, caller }, close, { outlivesToken: true }))
      feed.stopped.addEventListener('abort', close)
      cleanups.defer(() => feed.stopped.removeEventListener('abort', close))
      session.once('close', () => cleanups.dispose())
    }
    if (socket.destroyed || feed.stopped.aborted) throw new RpcError('P2P_HTTP_STOPPING', 'The node is stopping')
    socket.once('close', () => cleanups.dispose())
    acceptTunnels(socket, take, PORT_FORWARD_PROTOCOL)
  } catch (error) {
    cleanups.dispose()
    if (error instanceof RpcError && error.code === 'P2P_RPC_ACCESS_DENIED')
      audit?.refused({ ...action, who: who ?? String(error.details['caller']) }, error.code)
    else recordRejectedToken(audit, error, action)
    const problem = problemOf(error, { path, traceId })
    counts.add(forward?.route, problem.status)
    refuseUpgrade(socket, problem)
  }
}

function portForward({ membership, deployments, connectToPort }: RouteNeeds, path: string): Forward | undefined {
  const [, service, written = ''] = PORT_PATH.exec(path) ?? []
  if (service === undefined) return undefined

  const route = 'GET /services/{name}/forward/{port}'
  return {
    route,
    target: `${service}:${written}`,
    async open(rights) {
      rights.requireTarget(route, service)
      if (!deployments || !connectToPort) throw coordinatorOnly(membership, 'forward ports')

      const port = portOf(deployments.get(service), written)
      // The service may move or restart while the connection is open.
      return async () => connectToPort(`${service}:${port}`, nodesOf(deployments.get(service)))
    },
  }
}

function siteForward({ membership, previews, privateGateways }: RouteNeeds, path: string): Forward | undefined {
  const [, project, name = ''] = SITE_PATH.exec(path) ?? []
  if (project === undefined) return undefined

  return {
    route: 'GET /api/previews/{project}/{name}/site',
    target: previewProjectOf(project, name),
    async open(rights, cleanups) {
      if (!previews || !privateGateways) throw coordinatorOnly(membership, 'manage previews')

      const { hosts } = cleanups.use(previews.rehearsals.attend(rehearsalOf({ project, name }, rights)))
      const { port } = cleanups.use(await privateGateways.open(hosts))
      return async () => {
        const socket = createConnection({ port, host: '127.0.0.1', allowHalfOpen: true, noDelay: true })
        await once(socket, 'connect')
        return socket
      }
    },
  }
}

function nodesOf({ instances }: DeploymentStatus): string[] {
  return [...new Set(instances.map(({ nodeId }) => nodeId))]
}

/** Returns the name of the port. A Compose service's port 5432 is named `tcp5432`. @throws {RpcError} P2P_SERVICE_NOT_FOUND */
function portOf({ deployment: { service }, instances }: DeploymentStatus, written: string): string {
  const running = instances.filter(({ state }) => state === 'running')
  const names = [...new Set(running.flatMap(({ ports = {} }) => Object.keys(ports)))]
  const found = [written, `tcp${written}`].find((name) => names.includes(name))
  if (found !== undefined) return found
  const fix =
    names.length > 0
      ? `Its ports are named: ${names.join(', ')}`
      : 'List the port under "ports", or under "expose" in a Compose file'
  const message =
    running.length === 0
      ? `Service ${service} is not running. See p2p why ${service}`
      : `Service ${service} has no port named ${written}. ${fix}`
  throw new RpcError('P2P_SERVICE_NOT_FOUND', message, { service })
}
