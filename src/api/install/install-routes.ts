import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import type { FastifyReply } from 'fastify'
import { z } from 'zod'
import { DeployError, RpcError } from '../../base/errors.ts'
import { otherLeaderAddress } from '../../base/cluster/coordinator-addresses.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { bodyOf, HEX_256 } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { ARCHITECTURES } from '../../base/system/architecture.ts'
import type { ReleaseDownload } from './machine-installer.ts'

/** Matches a hostname or IP address with an optional port. No other characters are allowed, because the value is embedded in a shell script. */
const ADDRESS = /^([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:\d{1,5})?$/

const ARCHITECTURE = z
  .enum(ARCHITECTURES)
  .optional()
  .register(SCHEMA_DOCS, { description: "CPU architecture of the machine. Defaults to the coordinator's" })

/** Routes that install P2P Core on a new machine (docs/internals/install.md). Coordinator only. */
export function registerInstallRoutes(app: App, { machineInstaller, membership }: RouteNeeds): void {
  const route = routesOf(app, 'joining')
  const installer = coordinatorPart(machineInstaller, membership, 'distribute P2P Core to new machines')

  route('GET /install', {
    operationId: 'getInstallScript',
    summary: 'Get the shell script that installs a worker on a machine',
    description: 'The script needs a join token in P2P_JOIN_TOKEN. `p2p token create` prints the complete command.',
    response: { 200: bodyOf('text/x-shellscript', 'The script') },
    handler: async (request, reply) => {
      const script = await installer().script(addressOf(request.host))
      return reply.type('text/x-shellscript; charset=utf-8').header('cache-control', 'no-store').send(script)
    },
  })

  route('POST /install/program', {
    operationId: 'downloadProgram',
    summary: 'Download P2P Core and its Node.js runtime for Linux',
    body: z.strictObject({
      credential: HEX_256.register(SCHEMA_DOCS, {
        description:
          'SHA-256 of a string that consists of `p2p-core program ` and the last part of a join token. Downloading does not use up the token',
      }),
      architecture: ARCHITECTURE,
    }),
    response: { 200: bodyOf('application/gzip', 'A tar archive') },
    handler: async ({ body }, reply) =>
      sendRelease(reply, await installer().download(body.credential, body.architecture)),
  })

  route('GET /install/cli', {
    operationId: 'downloadCli',
    summary: 'Download the same archive with a deploy token, for the `p2p` command of a CI job',
    description: 'The header `p2p-sha256` has its checksum. A standby redirects to the leader.',
    querystring: z.strictObject({ architecture: ARCHITECTURE }),
    response: { 200: bodyOf('application/gzip', 'A tar archive') },
    handler: async ({ query, url, host }, reply) => {
      // Unlike `p2p`, curl cannot find the leader by itself.
      const leader = otherLeaderAddress(membership, host)
      if (leader !== undefined) return reply.redirect(`https://${leader}${url}`, 307)
      const obstacle = (query.architecture ?? process.arch) === process.arch ? await installer().obstacle() : undefined
      if (obstacle !== undefined) throw new DeployError('P2P_DEPLOY_REFUSED', obstacle)
      return sendRelease(reply, await installer().release(query.architecture))
    },
  })
}

function sendRelease(reply: FastifyReply, { sizeBytes, digest, content }: ReleaseDownload): FastifyReply {
  return reply.type('application/gzip').header('content-length', sizeBytes).header('p2p-sha256', digest).send(content)
}

/** @throws {RpcError} P2P_RPC_INVALID_PARAMS */
function addressOf(host: string): string {
  const match = ADDRESS.exec(host)
  if (!match)
    throw new RpcError('P2P_RPC_INVALID_PARAMS', 'The Host header is not a valid address for this coordinator')
  return match[2] === undefined ? `${host}:443` : host
}
