import type { IncomingMessage } from 'node:http'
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
import { Rights } from '../../access/rights/rights.ts'

const ROUTE = 'GET /services/{name}/forward/{port}'
const PATH = /^\/services\/([\w-]{1,63})\/forward\/([\w.-]{1,63})$/

/** Authorises, audits and serves a connection of `p2p forward`. Never rejects. */
export async function acceptForward(needs: RouteNeeds, request: IncomingMessage, socket: Duplex): Promise<void> {
  const { gate, transport, random, audit, counts, watchers, membership, deployments, connectToPort, clock, feed } =
    needs
  const { headers, url: path = '' } = request
  const connection = transport.facts(request)
  const [, service, written = ''] = PATH.exec(path) ?? []
  const traceId = traceIdOf(headers, random)
  const action = { act: ROUTE, from: connection.remoteAddress, traceId, target: `${service}:${written}` }
  socket.on('error', () => {})
  const cleanups = new DisposableStack()
  let who: string | undefined
  try {
    if (service === undefined) throw new RpcError('P2P_HTTP_NOT_FOUND', 'Expected /services/NAME/forward/PORT')
    const caller = await gate.admit(ROUTE, { headers, connection })
    who = principalLabel(caller)
    new Rights(needs, caller).requireTarget(ROUTE, service)
    if (!deployments || !connectToPort) throw coordinatorOnly(membership, 'forward ports')
    const port = portOf(deployments.get(service), written)
    cleanups.use(watchers.take(caller))
    const end = await audit?.begin({ ...action, who })
    end?.('succeeded', '101')
    counts.add(ROUTE, 101)
    // The service may move or restart while the connection is open.
    const connect = async () => connectToPort(`${service}:${port}`, nodesOf(deployments.get(service)))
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
    counts.add(service === undefined ? undefined : ROUTE, problem.status)
    refuseUpgrade(socket, problem)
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
