import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Command } from '@commander-js/extra-typings'
import { LISTEN_BACKLOG } from '../../../base/net/listen-backlog.ts'
import { connectForward, PORT_FORWARD_PROTOCOL, forwardConnection } from '../../../api/index.ts'
import { messageOf, P2PError, usageError } from '../../../base/errors.ts'
import { systemCode } from '../../../base/system/system-errors.ts'
import { systemClock } from '../../../node/index.ts'
import { reset } from '../../../runtime/index.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, countOption, type FlagsOf, withConnection } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { upgradeConnection } from '../../../client/session/upgrade-connection.ts'

const LOOPBACK = '127.0.0.1'
/** Keeps a coordinator that closes every connection from being dialled in a tight loop. */
const REDIAL_MS = 500

export function register(command: Command, wrap: ActionWrapper): void {
  forwardCommand(command).action(wrap(forward))
}

const forwardCommand = (command: Command) =>
  withConnection(command.argument('<target>', 'SERVICE:PORT, with the name of the port'))
    .addOption(countOption('--port <number>', 'port to listen on at 127.0.0.1 (default: a free one)', 1, 65_535))
    .addHelpText(
      'after',
      `
Runs until Ctrl-C. Every user of this machine can connect to the port.

Examples:
  p2p forward shop-db:sql --port 15432      then: psql -h 127.0.0.1 -p 15432
`,
    )

/** `p2p forward SERVICE:PORT` */
async function forward(cli: CliContext, target: string, flags: FlagsOf<typeof forwardCommand>): Promise<void> {
  const [, service, port] = /^([\w-]{1,63}):([\w.-]{1,63})$/.exec(target) ?? []
  if (port === undefined)
    throw usageError(`Invalid target "${plain(target)}": expected SERVICE:PORT, such as shop-db:sql`)
  const session = await connect(cli, flags)
  const interruption = cli.interruption()
  const { signal } = interruption
  const ended = Promise.withResolvers<void>()
  const stopping = new AbortController()
  const stopped = AbortSignal.any([signal, stopping.signal])
  signal.addEventListener('abort', () => ended.resolve())
  const path = `/services/${service}/forward/${port}`
  const dial = (): Promise<Duplex> =>
    session.open((node) => upgradeConnection(node, path, PORT_FORWARD_PROTOCOL, stopped), stopped)
  const tunnels = connectForward(systemClock, dial, () => {
    // Dialling again tells a revoked login from a lost connection.
    if (!stopped.aborted) cli.pause(REDIAL_MS, stopped).then(tunnels.connect).catch(report)
  })
  const report = (error: unknown): void => {
    if (stopped.aborted) return
    const isFinal =
      error instanceof P2PError &&
      !error.facts.retryable &&
      !/^P2P_(SERVICE_NOT_FOUND|CLI_UNREACHABLE)$/.test(error.code)
    if (isFinal) ended.reject(error)
    else cli.stderr.write(`Cannot reach ${plain(target)}: ${plain(messageOf(error))}\n`)
  }
  const onReset = (): void => {
    if (!stopped.aborted)
      cli.stderr.write(`A connection to ${plain(target)} was reset by the instance, or lost on the way\n`)
  }
  const clients = new Set<Socket>()
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    clients.add(socket.on('error', () => {}).once('close', () => clients.delete(socket)))
    forwardConnection(tunnels, socket, onReset).catch((error: unknown) => {
      reset(socket)
      report(error)
    })
  })
  try {
    await tunnels.connect()
    await once(server.listen(flags.port ?? 0, LOOPBACK, LISTEN_BACKLOG), 'listening').catch((error: unknown) => {
      throw usageError(`Cannot listen on port ${flags.port} (${systemCode(error)}). Choose another with --port`)
    })
    cli.output.write(`${LOOPBACK}:${(server.address() as AddressInfo).port}\n`)
    cli.stderr.write(`Forwarding that address to ${plain(target)}. Press Ctrl-C to stop\n`)
    await ended.promise
  } finally {
    stopping.abort()
    interruption.dispose()
    server.close()
    for (const socket of clients) reset(socket)
    tunnels.close()
  }
}
