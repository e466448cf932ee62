import { lookup } from 'node:dns/promises'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CliError } from '../../base/errors.ts'
import { confirm } from '../confirm.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../output/style.ts'
import { readLogin } from '../session/sign-in/login-file.ts'
import { setUpAlerts } from './alert-target.ts'
import { SetupRun, urlOf } from './apply.ts'
import { becomeRoot, problemOf } from './become-root.ts'
import { clusterOf, leadOf, ownershipProblems, systemProblems } from './checks.ts'
import { Cluster } from './cluster.ts'
import { Credentials, profileProblem } from './credentials.ts'
import { defaultToSet } from './database-backups.ts'
import { type Machine, machineOf } from './machine.ts'
import { portOf } from './node-settings.ts'
import { planSetup } from './plan.ts'
import { checkReach, coordinatorsOutOfReach } from './reach.ts'
import type { SetupRequest } from './request.ts'
import { SshConnection } from './ssh.ts'
import { changesOf, planText, summaryText } from './texts.ts'

interface Mode {
  yes?: boolean | undefined
  dryRun?: boolean | undefined
}

/** Checks the machines, shows one plan, and carries it out. @throws {CliError} P2P_CLI_USAGE with every problem that the checks find */
export async function setUp(
  cli: CliContext,
  destinations: readonly string[],
  request: SetupRequest,
  mode: Mode,
): Promise<void> {
  // The path of a socket is limited to about 100 bytes.
  const sockets = await mkdtemp(join(tmpdir().length > 60 ? '/tmp' : tmpdir(), 'p2p-'))
  const connections = destinations.map((name, index) => new SshConnection(cli, name, join(sockets, String(index))))
  try {
    cli.stderr.write(`Checking ${destinations.join(', ')}\n`)
    const machines = await inspectAll(cli, connections, request)
    const connectionOf = (machine: Machine): SshConnection => connections[machines.indexOf(machine)] as SshConnection
    await setUpMachines(cli, machines, connectionOf, { request, ...mode })
  } finally {
    await Promise.all(connections.map((connection) => connection.close()))
    await rm(sockets, { recursive: true, force: true })
  }
}

async function inspectAll(
  cli: CliContext,
  connections: readonly SshConnection[],
  request: SetupRequest,
): Promise<Machine[]> {
  const variables = { without: request.without.join(' '), backup_parent: request.backupTo ?? '' }
  const inspect = async (connection: SshConnection): Promise<Machine> => {
    const fromMs = cli.wallMs()
    const facts = await connection.step('inspect', variables)
    const asked = { fromMs, toMs: cli.wallMs() }
    const host = await connection.host()
    // A name may be known only to a jump host.
    const dialled = await lookup(host, { order: 'ipv4first' }).catch(() => undefined)
    return machineOf({ destination: connection.destination, host, dialled: dialled?.address }, facts, asked)
  }
  const refused = await becomeRoot(cli, connections)
  const results = await Promise.all(connections.map(async (one) => refused.get(one) ?? inspect(one).catch(problemOf)))
  const failures = results.filter((result) => typeof result === 'string')
  const machines = results.filter((result) => typeof result !== 'string')
  refuse([...failures, ...systemProblems(machines)])
  return machines
}

async function setUpMachines(
  cli: CliContext,
  machines: readonly Machine[],
  connectionOf: (machine: Machine) => SshConnection,
  { request, yes, dryRun }: Mode & { request: SetupRequest },
): Promise<void> {
  const { admin, profile } = request
  const login = readLogin(cli, profile)
  const signedIn = login?.cluster
  const lead = leadOf(machines, signedIn)
  const coordinators = machines.filter((one) => one.operator && clusterOf(one) === clusterOf(lead))
  const isUp = lead.hasVault && coordinators.filter(({ running }) => running).length * 2 > coordinators.length
  const existing =
    isUp && lead.operator ? new Cluster(cli, urlOf({ machine: lead, port: portOf(lead) }), lead.operator) : undefined
  const view = await existing?.view()
  refuse([
    ...ownershipProblems(machines, lead, { view, signedIn }),
    profileProblem(login, profile, clusterOf(lead), machines),
  ])

  const plan = planSetup(machines, lead, view, request)
  const credentials = new Credentials(cli, request)
  const isSignedIn = existing
    ? await credentials.isSignedIn(login, existing)
    : login?.name === admin && signedIn === clusterOf(lead)
  const closed = plan.machines.filter(({ firewallRules }) => firewallRules.length > 0)
  const reach = await checkReach(plan, connectionOf, closed)
  refuse([
    ...plan.problems,
    ...reach.problems,
    existing && view && !isSignedIn ? credentials.signInProblem(existing, view) : undefined,
  ])

  const replaced = login && signedIn !== clusterOf(lead) ? `, in place of the login to ${login.url}` : ''
  const signIn = isSignedIn ? undefined : `This computer signs in as ${admin}, with the role admin${replaced}.`
  const databasesTo = defaultToSet(request, plan.backupNode, view)?.to
  if (
    isSignedIn &&
    !plan.isNewCluster &&
    databasesTo === undefined &&
    plan.machines.every((one) => changesOf(one).length === 0)
  ) {
    cli.stderr.write('Nothing to change\n')
  } else {
    cli.stderr.write(`\n${planText(plan, request, { signIn, databasesTo })}\n`)
    if (!yes && !dryRun) await confirm(cli, 'Continue?', '--yes')
  }
  if (dryRun) return

  for (const { machine, nodeId, firewallRules } of closed) {
    cli.stderr.write(`${plain(nodeId)}: Adding the rules to ufw\n`)
    await connectionOf(machine).step('open_firewall', { rules: firewallRules.join('\n') })
  }
  const { leadAddresses, problems } = closed.length > 0 ? await checkReach(plan, connectionOf, []) : reach
  refuse(problems, 'Only the rules were added to ufw')

  const run = new SetupRun({ cli, connectionOf, credentials }, { request, plan, leadAddresses, isSignedIn })
  const cluster = await run.apply().catch((error: unknown) => {
    cli.stderr.write('Setup is not finished. Run the same command again to resume it\n')
    throw error
  })
  const hasAlerts = await setUpAlerts(cli, cluster, !yes)
  cli.stderr.write('\n')
  cli.output.write(
    summaryText(plan, request, {
      view: await cluster.view(),
      url: cluster.url,
      hasAlerts,
      secretFiles: credentials.files(cluster),
      backupWarnings: run.backupWarnings,
      outOfReach: await coordinatorsOutOfReach(plan),
    }),
  )
}

function refuse(found: readonly (string | undefined)[], outcome = 'Nothing was changed'): void {
  const problems = [...new Set(found)].filter((problem) => problem !== undefined)
  if (problems.length > 0)
    throw new CliError(
      'P2P_CLI_USAGE',
      `${outcome}, because:\n${problems.map((problem) => `  - ${problem}`).join('\n')}`,
    )
}
