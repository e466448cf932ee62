/* Runs a project's PostgreSQL services for `p2p test`, on a development node that lives in a temporary folder. */
import { chmod, mkdtemp, realpath, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { CliError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import { connect, type Session } from '../../client/session/connect.ts'
import { writeLogin } from '../../client/session/sign-in/login-file.ts'
import { signIn } from '../../client/session/sign-in/sign-in.ts'
import type { Development } from '../../node/index.ts'
import { removeFolder } from '../../platform/os/index.ts'
import { readLocalPlan } from '../../project-file/develop/local-plan.ts'
import type { StandIn } from '../../project-file/develop/stand-in-variables.ts'
import type { ServiceKeys } from '../../project-file/project/service-keys.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import { deployLocally } from '../develop/deploy-locally.ts'
import { nodeConfig } from '../develop/development-node.ts'

const PROJECT = 'test'
const NO_SOURCES: Development = {
  hasProjectFile: true,
  configOf: () => ({}),
  inspectPortOf: () => undefined,
  admit: async () => {},
  onSecret() {},
}
const USE_ENGINE = 'start Docker or Podman and set P2P_CONTAINER_ENGINE=unix:///run/docker.sock'

export interface TestServer extends StandIn {
  /** Its keys in the file of the temporary node. */
  keys: ServiceKeys
}

export interface RunningServers {
  /** Why a server does not run, by its key. */
  problems: Map<string, string>
  /** Stops the servers, and deletes their data. */
  stop(): Promise<void>
}

/** @param note receives what differs from production. @throws {P2PError} if the node does not start; the abort reason */
export async function startTestServers(
  cli: CliContext,
  servers: readonly TestServer[],
  { note, signal }: { note: (text: string) => void; signal: AbortSignal },
): Promise<RunningServers> {
  if (cli.platform !== 'linux') {
    const problems = new Map(servers.map(({ key }) => [key, 'p2p test can run PostgreSQL only on Linux']))
    return { problems, stop: async () => {} }
  }

  const folder = await realpath(await mkdtemp(join(tmpdir(), 'p2p-test-')))
  const stopping = new AbortController()
  const node = startNode(cli, folder, stopping.signal)
  const stop = async (): Promise<void> => {
    stopping.abort(new Error('The tests have ended'))
    await node.ended
    await removeFolder(folder)
  }

  try {
    const { services, operatorFile } = await node.ready
    // Without the user's variables and logins, nothing can point the session at another cluster.
    const own: CliContext = Object.create(cli, {
      environment: { value: { XDG_CONFIG_HOME: join(folder, 'login') } },
      stderr: { value: { write: () => true } },
    })
    writeLogin(own, PROJECT, await signIn(own, operatorFile))
    const session = await connect(own, { profile: PROJECT })

    return { problems: await deploy({ cli: own, session, services, note, signal }, folder, servers), stop }
  } catch (error) {
    await stop()
    throw error
  }
}

function startNode(cli: CliContext, folder: string, signal: AbortSignal) {
  const ready = Promise.withResolvers<{ services: ServiceHost; operatorFile: string }>()
  let operatorFile = ''
  let reason = 'it has stopped'

  const run = async (): Promise<void> => {
    // Under root, the server runs as another user.
    await chmod(folder, 0o711)
    const config = await nodeConfig(folder, 0, cli.environment['P2P_CONTAINER_ENGINE'])
    const runner = await cli.loadNodeRunner()
    await runner.runNode({
      config,
      unlock: { kind: 'plot' },
      joinToken: undefined,
      cannotRestart: 'it runs only for p2p test',
      signal,
      development: NO_SOURCES,
      onEvent(event) {
        if (event.type === 'ready') operatorFile = event.operatorFile ?? ''
      },
      onLine({ level, message }) {
        if (level === 'CRITICAL') reason = message
      },
      onStarted: (services) => ready.resolve({ services, operatorFile }),
    })
    throw new CliError(
      'P2P_CLI_TOOL_FAILED',
      `Cannot run the test database: ${reason}. To test without it, add --no-database`,
    )
  }
  return { ready: ready.promise, ended: run().catch(ready.reject) }
}

interface DeployNeeds {
  cli: CliContext
  session: Session
  services: ServiceHost
  note: (text: string) => void
  signal: AbortSignal
}

async function deploy(
  needs: DeployNeeds,
  folder: string,
  servers: readonly TestServer[],
): Promise<Map<string, string>> {
  const { cli, session, signal } = needs
  const { nodes } = await session.call('GET /cluster/nodes', { signal })
  const { labels = {}, servers: installed = [] } = nodes[0]?.metadata ?? {}
  const hasEngine = ENGINE_LABEL in labels
  const hasPostgres = installed.some((server) => server.startsWith('postgres:'))

  const problems = new Map<string, string>()
  for (const { key, keys } of hasEngine ? [] : servers) {
    if (keys.image !== undefined) problems.set(key, `it has an image of its own. To run it, ${USE_ENGINE}`)
    else if (!hasPostgres)
      problems.set(key, `PostgreSQL is not installed. Install it, as with "apt install postgresql", or ${USE_ENGINE}`)
  }
  const possible = servers.filter(({ key }) => !problems.has(key))
  if (possible.length === 0) return problems

  for (const [name, value] of possible.flatMap(({ secrets }) => Object.entries(secrets)))
    await session.call('PUT /api/secrets/{name}', { params: { name: `${PROJECT}/${name}` }, body: { value }, signal })

  const file = join(folder, 'p2p.yaml')
  await writeFile(
    file,
    JSON.stringify({ name: PROJECT, services: Object.fromEntries(possible.map(({ key, keys }) => [key, keys])) }),
  )
  const machine = { hasEngine, servers: installed, sitePort: 0, canMount: false }
  const plan = await readLocalPlan(cli, session, { ...machine, file, folder, attemptOf: () => 0 })
  for (const text of plan.notes) needs.note(text)

  const onProblem = (service: string, reason: string): void =>
    void problems.set(service.slice(PROJECT.length + 1), reason)
  const imageOutput = hasEngine ? cli.stderr : undefined
  // The node keeps its own tasks out of the database.
  await deployLocally(
    { ...needs, note() {}, webServices: new Set(), imageOutput, onPrepared() {}, onProblem },
    { ...plan, tasks: undefined },
  )
  return problems
}
