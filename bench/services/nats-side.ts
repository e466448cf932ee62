import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import { NATS_CLIENT, NATS_SERVER } from '../../scripts/parts.ts'
import type { TlsMaterial } from '../../src/base/secrets/credentials.ts'
import { measure } from './driver/measure.ts'
import { PARAMS } from './echo/main.ts'
import { type Load, MESSAGE } from './message.ts'
import { serveSide } from './side.ts'

/*
 * The NATS baseline. Like a service and its node, each side is a client and a server of its own, so a call passes through four processes.
 * Every connection has mutual TLS. Parameters are validated, as they are in P2P Core.
 */

export interface NatsSetup {
  material: TlsMaterial
  directory: string
  port: number
  clusterPort: number
  /** The `clusterPort` of the side to call. If undefined, this side responds. */
  calleePort: number | undefined
}

interface Message {
  json(): unknown
  respond(data: string): void
}

interface Connection {
  subscribe(subject: string, options: { callback(error: unknown, message: Message): void }): void
  request(subject: string, data: string, options: { timeout: number }): Promise<Message>
  close(): Promise<void>
}

const ATTEMPTS_MAX = 300

serveSide(async (setup: NatsSetup) => {
  const stopServer = await startServer(setup)
  const { certificateChainPem: cert, keyPem: key, trustPem: ca } = setup.material
  const { connect } = createRequire(import.meta.url)(NATS_CLIENT) as {
    connect: (options: object) => Promise<Connection>
  }
  const connection = await connect({
    servers: `localhost:${setup.port}`,
    tls: { cert, key, ca },
    ignoreClusterUpdates: true,
  })

  const call = async (): Promise<unknown> =>
    (await connection.request('echo.say', JSON.stringify(MESSAGE), { timeout: 30_000 })).json()
  if (setup.calleePort === undefined) {
    connection.subscribe('echo.say', {
      callback: (_error, message) => message.respond(JSON.stringify(PARAMS.parse(message.json()))),
    })
  } else await untilRouted(call)

  return {
    facts: {},
    answers: { measure: ({ inFlight, seconds }: Load) => measure(call, inFlight, seconds) },
    async stop() {
      await connection.close()
      await stopServer()
    },
  }
})

/** @returns a function that stops the server */
async function startServer({ material, directory, port, clusterPort, calleePort }: NatsSetup) {
  mkdirSync(directory)
  const file = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text)
    return join(directory, name)
  }
  const tls = {
    cert_file: file('cert.pem', material.certificateChainPem),
    key_file: file('key.pem', material.keyPem),
    ca_file: file('ca.pem', material.trustPem),
    verify: true,
    timeout: 30,
  }
  const routes = calleePort === undefined ? [] : [`nats://127.0.0.1:${calleePort}`]
  const cluster = { name: 'bench', listen: `127.0.0.1:${clusterPort}`, tls, routes }
  const config = file('nats.conf', JSON.stringify({ listen: `127.0.0.1:${port}`, tls, cluster }, null, 2))

  const server = spawn(NATS_SERVER, ['--config', config], { stdio: ['ignore', 'ignore', 'pipe'] })
  process.once('exit', () => server.kill())
  const exited = once(server, 'exit')
  const stop = async (): Promise<void> => {
    server.kill()
    await exited
  }

  let output = ''
  for await (const line of createInterface(server.stderr)) {
    if (line.includes('Server is ready')) return stop
    output += `${line}\n`
  }
  throw new Error(`nats-server has exited:\n${output}`)
}

/** A request fails at once until the servers have exchanged their subscriptions. */
async function untilRouted(call: () => Promise<unknown>, attempt = 1): Promise<void> {
  try {
    await call()
  } catch (error) {
    if (attempt === ATTEMPTS_MAX) throw error
    await delay(100)
    await untilRouted(call, attempt + 1)
  }
}
