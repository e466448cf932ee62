import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { PORT_FORWARD_PROTOCOL } from '../../gateway/index.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'

/** Documents the upgrade that port-forwards.ts handles, and responds to requests that do not ask for it. */
export function registerForwardRoute(app: App): void {
  const route = routesOf(app, 'services')

  route('GET /services/{name}/forward/{port}', {
    operationId: 'forwardPort',
    summary: "Open TCP connections to a service's named port, as p2p forward does",
    description: `Send it over HTTP/1.1 with \`Upgrade: ${PORT_FORWARD_PROTOCOL}\`. The connection then carries HTTP/2, in which each \`POST /tunnel\` is one TCP connection. It is recorded in the audit log, and closed when the caller loses access.`,
    params: z.object({ name: SERVICE_NAME, port: z.string().min(1).max(63) }),
    response: {},
    handler: () => {
      throw new RpcError(
        'P2P_HTTP_UPGRADE_REQUIRED',
        `This route supports only an upgrade to ${PORT_FORWARD_PROTOCOL}. Use p2p forward`,
      )
    },
  })
}
