/* Gives the tests of `p2p test` the project's PostgreSQL services, migrated and otherwise empty. */
import { randomBytes, randomInt } from 'node:crypto'
import { relative } from 'node:path'
import { CliError, usageError } from '../../base/errors.ts'
import { DATABASE_LOGINS } from '../../base/services/databases.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { procfileReleaseCommand } from '../../builds/detect/procfile.ts'
import type { CliContext } from '../../client/context.ts'
import { databaseUrl } from '../../databases/engines/engines.ts'
import { SavedRows } from '../../databases/engines/postgres/saved-rows.ts'
import { shellCommand, startChild } from '../../platform/os/index.ts'
import { NO_OWN_HOSTS, type StandInVariables, standInVariables } from '../../project-file/develop/stand-in-variables.ts'
import { accessInCommand } from '../../project-file/inheritance/production-access.ts'
import type { LocalProject } from '../../project-file/project/local-project.ts'
import { resolveServices } from '../../project-file/project/resolve-keys.ts'
import { nextFreePort } from '../local/free-port.ts'
import { LOOPBACK, refuseClients, serveResets } from './test-listeners.ts'
import { startTestServers, type TestServer } from './test-servers.ts'

/** Below the ports that the system gives to outgoing connections. */
const PORTS = { min: 20_000, max: 30_000 }
const WITHOUT = 'To test without a database, add --no-database'

interface TestDatabase extends TestServer {
  /** For the app's own account, and for the superuser. */
  url: string
  adminUrl: string
}

type Client = StandInVariables & { key: string }

/** Runs the tests with the variables, and returns their exit code. `P2P_TEST_RESET` is set if they must empty the databases. */
type RunTests = (variables: Readonly<Record<string, string>>) => Promise<number>

/**
 * Runs tests with the databases that the project's services connect to. If a server cannot run, only the tests that connect to it fail.
 * @param folder the real path of the tested folder. The variables of its services take precedence
 * @throws {CliError} if a release command fails, or a test has needed a server that cannot run; the abort reason
 */
export async function withTestDatabases(
  cli: CliContext,
  { project, folder, signal }: { project: LocalProject; folder: string; signal: AbortSignal },
  runTests: RunTests,
): Promise<number> {
  const databases = await testDatabases(project)
  const withCode = databases.length === 0 ? [] : project.services.filter(({ keys }) => keys.path !== undefined)
  const services = await Promise.all(
    withCode.map(async ({ key }) => ({ key, ...(await standInVariables(cli, project, key, databases)) })),
  )
  const clients = services.filter(({ connecting }) => Object.keys(connecting).length > 0)
  if (clients.length === 0) return runTests({})

  const variables = { ...sharedVariables(clients, folder), P2P_TEST_POSTGRES: databases[0]?.url ?? '' }
  const note = (text: string): void => void cli.stderr.write(`${text}\n`)
  note(`Starting an empty ${databases.map(({ key }) => key).join(' and ')} for the tests`)

  await using opened = new AsyncDisposableStack()
  const { problems } = opened.adopt(await startTestServers(cli, databases, { note, signal }), (servers) =>
    servers.stop(),
  )

  let needed: string | undefined
  for (const { key, address } of databases.filter((database) => problems.has(database.key))) {
    const reason = `The test database ${key} does not run: ${problems.get(key)?.replace(/\.$/, '')}. To use a server of your own, add --no-database`
    note(`warning: ${reason}`)
    opened.use(await refuseClients(address.port, reason, () => (needed = reason)))
  }

  const running = databases.filter(({ key }) => !problems.has(key))
  const ports = databases.flatMap(({ key, address }) => (problems.has(key) ? String(address.port) : []))
  const isServed = ({ connecting }: Client): boolean =>
    !Object.values(connecting).some((value) => ports.some((port) => value.includes(port)))
  await migrate(cli, clients.filter(isServed), signal)

  const saved: SavedRows[] = []
  for (const { adminUrl } of running) saved.push(opened.adopt(await SavedRows.save(adminUrl), (rows) => rows.close()))
  const resets =
    saved.length === 0
      ? undefined
      : opened.use(await serveResets(() => Promise.all(saved.map((rows) => rows.restore()))))

  signal.throwIfAborted()
  const code = await runTests({ ...variables, ...(resets && { P2P_TEST_RESET: resets.address }) })
  if (needed !== undefined) throw new CliError('P2P_CLI_TOOL_FAILED', needed)
  return code
}

/** Keeps what decides how a server behaves. Its port, passwords and data are its own. */
async function testDatabases({ services }: LocalProject): Promise<TestDatabase[]> {
  const resolved = resolveServices(Object.fromEntries(services.map(({ key, keys }) => [key, keys])))
  const databases: TestDatabase[] = []

  for (const { key, nameInCluster, keys } of services) {
    const written = resolved.get(key)?.database
    if (written?.kind !== SavedRows.KIND) continue

    const { kind, name, portName } = written
    const taken = new Set(databases.map(({ address }) => address.port))
    const port = await nextFreePort(randomInt(PORTS.min, PORTS.max), LOOPBACK, taken)
    const [user] = DATABASE_LOGINS
    const password = randomBytes(20).toString('hex')
    const admin = randomBytes(20).toString('hex')
    const address = `${LOOPBACK}:${port}`

    databases.push({
      key,
      nameInCluster,
      address: { host: LOOPBACK, port },
      secrets: { [`${key}.user`]: user, [`${key}.password`]: password, [`${key}.admin-password`]: admin },
      keys: {
        database: keys.database,
        image: keys.image,
        env: { POSTGRES_DB: name },
        ports: { [portName]: port },
        settings: { fsync: 'off', ...keys.settings },
      },
      url: databaseUrl(kind, { user, password, address, name }),
      adminUrl: databaseUrl(kind, { user: 'postgres', password: admin, address, name }),
    })
  }
  return databases
}

/** One process runs the tests of several services, so each variable has one value. @throws {CliError} P2P_CLI_USAGE */
function sharedVariables(clients: readonly Client[], folder: string): Record<string, string> {
  const tested = clients.filter((client) => isWithin(client.folder, folder) || isWithin(folder, client.folder))

  for (const { key, connecting, folder: own } of tested) {
    for (const [name, value] of Object.entries(connecting)) {
      const other = tested.find((each) => each.folder !== own && (each.connecting[name] ?? value) !== value)
      if (other)
        throw usageError(
          `${key} and ${other.key} have different values of ${name}. Run "p2p test" in the folder of each. ${WITHOUT}`,
        )
    }
  }
  return Object.assign({}, ...[...clients, ...tested.toReversed()].map(({ connecting }) => connecting))
}

/** Runs the release commands in the order of the file, each in its service's folder. */
async function migrate(cli: CliContext, clients: readonly Client[], signal: AbortSignal): Promise<void> {
  for (const { key, keys, manifest, folder, all, expand } of clients) {
    const inherited = keys.command === undefined ? (manifest.release ?? procfileReleaseCommand(folder)) : undefined
    const line = keys.release ?? inherited
    if (!line) continue

    if (accessInCommand(line, NO_OWN_HOSTS).some(({ kind }) => kind === 'database'))
      throw usageError(
        `The release command of ${key} names a database outside the project. Pass its address under "env", or override "release" under environments.local. ${WITHOUT}`,
      )

    const { command, args } = shellCommand(expand(line))
    const child = startChild(command, args, { cwd: folder, env: all, stdio: ['ignore', 'inherit', 'inherit'], signal })
    const { code, signal: killedBy } = await child.exited
    if (code === 0) continue

    const place = relative(cli.workingDirectory, folder) || '.'
    const cause = `The release command of ${key} failed on the empty test database (${killedBy ?? `exit code ${code}`})`
    throw new CliError('P2P_CLI_TOOL_FAILED', `${cause}. Fix it, or install its packages in ${place}. ${WITHOUT}`)
  }
}
