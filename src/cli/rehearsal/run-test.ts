import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { getCACertificates } from 'node:tls'
import { spanText } from '../../base/text/relative-time.ts'
import type { CliContext, Output } from '../../client/context.ts'
import { invocationOf, killGroup, shellCommand, startChild } from '../../platform/os/index.ts'
import { testSandbox } from './test-sandbox.ts'

/** How long the output may stay open after the test has exited. */
const LAST_OUTPUT_MS = 1_000
/** curl, Node.js, OpenSSL and Go, and Python's requests read these. */
const TRUST_VARIABLES = ['CURL_CA_BUNDLE', 'NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE', 'REQUESTS_CA_BUNDLE']

export interface TestRun {
  command: string
  folder: string
  url: string
  certificatePem: string
  deadlineMs: number
  output: Output
  signal: AbortSignal
}

/**
 * Runs the team's test, and stops whatever it has started. Under `p2p mcp`, the test is an agent's code, and runs in a sandbox.
 * @returns how it failed, if it did
 * @throws {CliError} P2P_CLI_USAGE if it needs a sandbox and cannot have one
 */
export async function runTest(cli: CliContext, run: TestRun): Promise<string | undefined> {
  const directory = await mkdtemp(join(tmpdir(), 'p2p-try-'))
  try {
    // Most of the variables replace the system's authorities, which the test may need for its own downloads.
    const trusted = join(directory, 'trusted.pem')
    const authorities = new Set([...getCACertificates('default'), ...getCACertificates('system')])
    await writeFile(trusted, [run.certificatePem, ...authorities].join('\n'))

    const inherited = Object.entries(cli.environment).filter(([name]) => !name.startsWith('P2P_'))
    const trust = TRUST_VARIABLES.map((name) => [name, trusted])
    const own = Object.fromEntries([...trust, ['SITE_URL', run.url]])
    const { root, trustsTests } = cli
    if (root === undefined || trustsTests)
      return await runCommand(cli, run, [], { ...Object.fromEntries(inherited), ...own })

    const { prefix, environment } = await testSandbox(cli, { root, folder: run.folder, certificates: trusted })
    return await runCommand(cli, run, prefix, { ...environment, ...own })
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

async function runCommand(
  cli: CliContext,
  run: TestRun,
  prefix: readonly string[],
  env: NodeJS.ProcessEnv,
): Promise<string | undefined> {
  const shell = shellCommand(run.command)
  const {
    command,
    args,
    env: added,
    windowsVerbatimArguments,
  } = invocationOf([...prefix, shell.command, ...shell.args])
  const child = startChild(command, args, {
    cwd: run.folder,
    env: { ...env, ...added },
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: cli.platform !== 'win32',
    windowsVerbatimArguments,
  })
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text) => run.output.write(text))

  const kill = (): void => {
    if (child.pid !== undefined) killGroup(child.pid)
    child.kill('SIGKILL')
  }
  const deadline = AbortSignal.timeout(run.deadlineMs)
  const until = AbortSignal.any([run.signal, deadline])
  until.addEventListener('abort', kill)
  if (until.aborted) kill()

  const { code, signal } = await child.exited.finally(() => until.removeEventListener('abort', kill))
  const isLate = deadline.aborted
  kill()
  await Promise.race([child.closed, cli.pause(LAST_OUTPUT_MS, AbortSignal.timeout(LAST_OUTPUT_MS)).catch(() => {})])
  for (const stream of [child.stdout, child.stderr]) stream.destroy()

  run.signal.throwIfAborted()
  if (code === 0) return undefined
  if (isLate) return `The test was stopped after ${spanText(run.deadlineMs)}. Only p2p try --deadline allows more`
  return code === null ? `The test was killed by ${signal}` : `The test exited with code ${code}`
}
