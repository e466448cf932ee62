import { CliError } from '../../../base/errors.ts'
import { startChild } from '../../../platform/os/index.ts'
import type { NodeEvent } from '../../../node/index.ts'
import type { InstallPlan } from './install-plan.ts'
import { identityOf } from './machine-user.ts'

/** Maximum number of log lines shown when the node fails to start. */
const LINES_MAX = 12

export interface FirstStartNeeds {
  environment: Readonly<Record<string, string | undefined>>
  onEvent: (event: NodeEvent) => void
  /** Aborts the first start. */
  signal: AbortSignal
}

/**
 * Starts the node once as the service user, and stops it when it is ready or pending approval. This shows the recovery key to the user without
 * logging it, and finds problems before anything is installed.
 * @returns `pending` if the node needs approval; it resumes waiting on its next start
 * @throws {CliError} P2P_CLI_UNREACHABLE if no coordinator responds; P2P_CLI_TOOL_FAILED if the node exits before it is ready
 */
export async function startOnce({ user, service }: InstallPlan, needs: FirstStartNeeds): Promise<'ready' | 'pending'> {
  const { environment, onEvent, signal } = needs
  const { command, configurationFile } = service
  const capabilities = ['--inh-caps=+net_bind_service', '--ambient-caps=+net_bind_service']
  const [tool, ...options] =
    process.platform === 'linux'
      ? (['setpriv', ...identityOf(user), ...capabilities, '--'] as const)
      : (['sudo', '-E', '-u', user.name] as const)
  const child = startChild(tool, [...options, ...command, '--config', configurationFile], {
    stdio: ['ipc', 'pipe', 'pipe'],
    cwd: '/',
    env: environment,
    detached: true,
  })
  const lines: string[] = []
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      lines.push(...text.split('\n').filter((line) => line.trim() !== ''))
      lines.splice(0, lines.length - LINES_MAX)
    })
  }
  const outcome = Promise.withResolvers<'ready' | 'pending'>()
  const fail = (message: string): void => outcome.reject(new CliError('P2P_CLI_TOOL_FAILED', message))
  child.onMessage((message) => {
    const event = message as NodeEvent
    if (event.type === 'unreachable') outcome.reject(unreachable(event))
    else if (event.type === 'challenge-failed') outcome.reject(challengeFailed(event))
    else if (event.type !== 'ready' && event.type !== 'stopping') onEvent(event)
    if (event.type === 'ready' || event.type === 'pending') outcome.resolve(event.type)
  })
  const closed = child.closed.then(
    () => fail(`The node exited before it was ready. Last output:\n${lines.join('\n')}`),
    (error: Error) => fail(`The node could not be started: ${error.message}`),
  )
  const giveUp = (): void => fail('Interrupted before the node was ready')
  signal.addEventListener('abort', giveUp, { once: true })
  try {
    return await outcome.promise
  } finally {
    signal.removeEventListener('abort', giveUp)
    child.kill('SIGTERM')
    await closed
  }
}

function challengeFailed({ port, reason }: Extract<NodeEvent, { type: 'challenge-failed' }>): CliError {
  const message = `The coordinator cannot connect to port ${port} of this machine, so nothing was installed. ${reason}`
  return new CliError('P2P_PKI_CHALLENGE_FAILED', message)
}

function unreachable({ addresses, reason }: Extract<NodeEvent, { type: 'unreachable' }>): CliError {
  const message = `Cannot reach a coordinator at ${addresses.join(', ')} (${reason}). Nothing was installed. Run this command again once a coordinator is reachable`
  return new CliError('P2P_CLI_UNREACHABLE', message)
}
