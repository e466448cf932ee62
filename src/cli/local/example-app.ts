import { mkdtemp, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { ApiGateway } from '../../api/types.ts'
import { CliError } from '../../base/errors.ts'
import { httpRequest } from '../../platform/http-request.ts'
import { tryChild } from '../../platform/os/index.ts'
import { packageRoot } from '../../client/package-root.ts'
import { nextFreePort } from './free-port.ts'

/** These two must match examples/hello/p2p.yaml. */
const PROJECT = 'hello'
const SITE = 'hello.localhost'
const FIRST_PAGE_MS = 30_000
const RETRY_MS = 200

interface LocalCoordinator {
  nodeId: string
  address: string
  operatorFile: string
}

/**
 * Adds a gateway and deploys the example, unless an earlier start has. It runs the commands that a user would, with a login of its own,
 * because the user's login may be for a real cluster.
 * @returns the example's URL, once it responds
 * @throws {CliError} P2P_CLI_TOOL_FAILED, P2P_CLI_UNREACHABLE
 */
export async function startExample(
  { nodeId, address, operatorFile }: LocalCoordinator,
  signal: AbortSignal,
): Promise<string> {
  if (process.platform === 'win32') throw new CliError('P2P_CLI_TOOL_FAILED', 'Gateways do not run on Windows')
  const loginDirectory = await mkdtemp(join(dirname(operatorFile), 'example-login-'))
  const p2p = (...args: string[]): Promise<string> => runCommand(args, loginDirectory, signal)
  try {
    await p2p('login', '--credential-file', operatorFile)
    let port = (JSON.parse(await p2p('gateways', '-o', 'json')) as ApiGateway[])[0]?.http_port
    if (port === undefined) {
      port = await nextFreePort(8080, address, new Set())
      const httpsPort = await nextFreePort(8443, address, new Set())
      await p2p('gateways', 'add', nodeId, '--http-port', String(port), '--https-port', String(httpsPort))
    }
    const projects = JSON.parse(await p2p('projects', '-o', 'json')) as { name: string }[]
    if (!projects.some(({ name }) => name === PROJECT)) await p2p('deploy', join(packageRoot(), 'examples', PROJECT))
    return await untilServed(address, port, signal)
  } finally {
    await rm(loginDirectory, { recursive: true, force: true })
  }
}

async function runCommand(args: readonly string[], loginDirectory: string, signal: AbortSignal): Promise<string> {
  const otherCluster = { P2P_URL: undefined, P2P_TOKEN: undefined, P2P_FINGERPRINT: undefined }
  const env = { ...process.env, ...otherCluster, XDG_CONFIG_HOME: loginDirectory }
  const words = [...process.execArgv, process.argv[1] as string, ...args]
  const { error, stdout, stderr } = await tryChild(process.execPath, words, { env, signal })
  if (!error) return stdout

  const output = `${stdout}${stderr}`.trim() || error.message
  throw new CliError('P2P_CLI_TOOL_FAILED', `"p2p ${args.join(' ')}" failed:\n${output}`)
}

async function untilServed(address: string, port: number, stopped: AbortSignal): Promise<string> {
  const url = `http://${SITE}:${port}/`
  const signal = AbortSignal.any([stopped, AbortSignal.timeout(FIRST_PAGE_MS)])
  while (!signal.aborted) {
    const request = { headers: { host: `${SITE}:${port}` }, bytesMax: 0, signal }
    const response = await httpRequest(`http://${address}:${port}/`, request).catch(() => undefined)
    if (response?.status === 200) return url
    await pause(RETRY_MS)
  }
  throw new CliError(
    'P2P_CLI_UNREACHABLE',
    `${url} does not serve its page. To find the cause, run: p2p why ${PROJECT}`,
  )
}
