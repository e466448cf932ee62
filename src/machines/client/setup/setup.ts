import { codeOf } from '../../../base/errors.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { plain } from '../../../client/terminal/style.ts'
import { type Login, readLogin } from '../../../client/session/sign-in/login-file.ts'
import { protectionLines } from '../../../client/session/protect-data.ts'
import { addProtection, plannedProtection, waitForCopies } from './existing-data.ts'
import { setUpAlerts } from './alert-target.ts'
import { SetupRun, urlOf } from './apply.ts'
import { clusterOf, leadOf, noClusterText, noQuorumText, ownershipProblems, systemProblems } from './checks.ts'
import { Cluster, type SetupClusterState } from './cluster.ts'
import { SetupCredentials, profileProblem, survivorProblem } from './credentials.ts'
import { defaultToSet } from './database-backups.ts'
import { setUpDomain } from './default-domain.ts'
import type { Machine } from './machine.ts'
import { portOf } from './node-settings.ts'
import { planSetup, type SetupPlan } from './plan.ts'
import type { MachinePlan } from './plan-machine.ts'
import { checkReach, coordinatorsOutOfReach } from './reach.ts'
import type { Repair } from './repair.ts'
import type { SetupRequest } from './request.ts'
import type { SshConnection } from './ssh.ts'
import { changesOf, planText, summaryText } from './texts.ts'
import { inspectAll, refuse, type SetupNeeds, withConnections } from './connections.ts'
import { saveDestinations } from './destinations.ts'
import { planReplacement } from './replace.ts'
import { tryMachines } from './doctor-probes.ts'
import { planRestoration } from './restore.ts'

interface Mode {
  yes?: boolean | undefined
  dryRun?: boolean | undefined
}

interface RunningCluster {
  cluster: Cluster
  view: SetupClusterState
}

/** The cluster that setup creates, extends or repairs. */
interface SetupTarget {
  /** What the user has asked for. A restore adds the settings of the old cluster. */
  request: SetupRequest
  lead: Machine
  clusterId: string | undefined
  /** Undefined if there is no cluster yet, or it is stopped. */
  running: RunningCluster | undefined
  /** The plan for `--restore` or `--replace`. */
  repair: Repair | undefined
  isRestore: boolean
  /** This computer's stored login, which may be for another cluster. */
  login: Login | undefined
}

/** Checks the machines, shows one plan, and carries it out. @throws {CliError} P2P_CLI_USAGE with every problem that the checks find */
export async function setUp(
  cli: CliContext,
  destinations: readonly string[],
  request: SetupRequest,
  mode: Mode,
): Promise<void> {
  await withConnections(cli, destinations, async (connections) => {
    const variables = { without: request.without.join(' '), backup_parent: request.backupTo ?? '' }
    const results = await inspectAll(cli, connections, variables)
    const failures = results.filter((result) => typeof result === 'string')
    const machines = results.filter((result) => typeof result !== 'string')
    const isRepair = request.replace !== undefined || request.restore !== undefined
    const advice = isRepair ? '. If this is a lost machine, leave it out' : ''
    refuse([...failures.map((failure) => failure + advice), ...systemProblems(machines)])
    const connectionOf = (machine: Machine): SshConnection => connections[machines.indexOf(machine)] as SshConnection
    await setUpMachines({ cli, connectionOf }, machines, request, mode)
  })
}

async function setUpMachines(
  needs: SetupNeeds,
  machines: readonly Machine[],
  given: SetupRequest,
  { yes, dryRun }: Mode,
): Promise<void> {
  const { cli, connectionOf } = needs
  const target = await findTarget(needs, machines, given)
  const { request, lead, running, repair } = target
  const plan = planSetup(machines, lead, running?.view, request, repair?.successors)

  const mayPrompt = !yes
  const credentials = new SetupCredentials(cli, request, mayPrompt)
  const isSignedIn = await isSignedInTo(target, credentials)

  // Connections to these machines can be checked only once their firewalls are open.
  const firewalled = plan.machines.filter(({ firewallRules }) => firewallRules.length > 0)
  let reach = await checkReach(plan, connectionOf, firewalled)
  const signInProblem = isSignedIn ? undefined : signInProblemOf(target, credentials)
  refuse([...plan.problems, ...reach.problems, signInProblem])

  const protection = plannedProtection(target.isRestore ? undefined : running?.view, {
    nodeIds: plan.machines.map(({ nodeId }) => nodeId),
    setsDefault: defaultToSet(request, plan.backupNode, running?.view) !== undefined,
  })
  const changes = describeChanges(plan, target, isSignedIn, protectionLines(protection))
  if (changes === undefined) {
    cli.stderr.write('Nothing to change\n')
  } else {
    cli.stderr.write(`\n${changes}\n`)
    if (!yes && !dryRun) await confirm(cli, 'Continue?', '--yes')
  }
  if (dryRun) return

  if (firewalled.length > 0) {
    await openFirewalls(needs, firewalled)
    reach = await checkReach(plan, connectionOf, [])
    refuse(reach.problems, 'Only the rules were added to ufw')
  }

  const { leadAddresses } = reach
  const run = new SetupRun({ cli, connectionOf, credentials }, { request, plan, leadAddresses, isSignedIn, repair })
  const cluster = await run.apply().catch((error: unknown) => {
    cli.stderr.write('Setup is not finished. Run the same command again to resume it\n')
    throw error
  })

  const hasAlerts = await setUpAlerts(cli, cluster, !yes)
  await setUpDomain(cli, cluster, request.domain, !yes && plan.isNewCluster && !repair)
  saveDestinations(
    cli,
    cluster.id,
    plan.machines.map(({ nodeId, machine }) => [nodeId, machine.destination] as const),
  )

  const probeTasks = await tryMachines(plan.machines, connectionOf)

  await addProtection(cli, cluster, protection, request.profile)
  // After a restore, the data returns with the next deploy.
  if (changes !== undefined && !target.isRestore) await waitForCopies(cli, cluster)

  cli.stderr.write('\n')
  cli.output.write(
    summaryText(plan, request, {
      view: await cluster.view(),
      url: cluster.url,
      hasAlerts,
      secretFiles: credentials.files(cluster),
      backupWarnings: run.backupWarnings,
      repairTasks: run.repairTasks,
      probeTasks,
      outOfReach: await coordinatorsOutOfReach(plan),
    }),
  )
}

/**
 * Finds the cluster that the machines belong to, and plans its repair if the user has asked for one.
 * @throws {CliError} P2P_CLI_USAGE if the machines, the profile or the request do not fit that cluster
 */
async function findTarget(needs: SetupNeeds, machines: readonly Machine[], given: SetupRequest): Promise<SetupTarget> {
  const { cli } = needs
  const { profile } = given
  const login = readLogin(cli, profile)
  const signedIn = login?.cluster

  const restoration = given.restore === undefined ? undefined : await planRestoration(needs, machines, given, login)
  const request = restoration?.request ?? given
  const lead = restoration?.lead ?? leadOf(machines, signedIn)
  const restoredId = restoration?.note.cluster
  const clusterId = restoredId ?? clusterOf(lead)

  const running = await connectIfRunning(cli, machines, lead)
  refuse([
    ...ownershipProblems(machines, lead, { view: running?.view, signedIn, restores: restoredId }),
    profileProblem(login, profile, clusterId, machines) ?? (await survivorProblem(cli, login, profile, clusterId)),
    request.replace && !running ? noClusterText(lead) : undefined,
  ])

  const replacement = request.replace && running ? await planReplacement(needs, machines, running, request) : undefined
  const repair = restoration ?? replacement
  return { request, lead, clusterId, running, repair, isRestore: restoration !== undefined, login }
}

/**
 * Reads the state of the lead's cluster, provided that most of its coordinators among the machines are running.
 * @throws {CliError} P2P_CLI_USAGE if the cluster has no leader
 */
async function connectIfRunning(
  cli: CliContext,
  machines: readonly Machine[],
  lead: Machine,
): Promise<RunningCluster | undefined> {
  const coordinators = machines.filter((one) => one.operator && clusterOf(one) === clusterOf(lead))
  const hasMajority = coordinators.filter(({ running }) => running).length * 2 > coordinators.length
  if (!lead.hasVault || !lead.operator || !hasMajority) return undefined

  const cluster = new Cluster(cli, urlOf({ machine: lead, port: portOf(lead) }), lead.operator)
  try {
    return { cluster, view: await cluster.view() }
  } catch (error) {
    if (codeOf(error) === 'P2P_CLUSTER_NO_LEADER') refuse([noQuorumText(lead)])
    throw error
  }
}

/** Whether this computer is signed in as the admin. A restore always signs in again. */
async function isSignedInTo(target: SetupTarget, credentials: SetupCredentials): Promise<boolean> {
  const { request, clusterId, running, isRestore, login } = target
  if (isRestore) return false
  if (running) return await credentials.isSignedIn(login, running.cluster)

  // A stopped cluster cannot confirm the login.
  return login?.name === request.admin && login.cluster === clusterId
}

/** Says why signing in would fail. A restore needs no such check, because it can reset the password. */
function signInProblemOf({ running, isRestore }: SetupTarget, credentials: SetupCredentials): string | undefined {
  if (!running || isRestore) return undefined
  return credentials.signInProblem(running.cluster, running.view)
}

/** Returns the plan for the user to confirm, or undefined if there is nothing to change. */
function describeChanges(
  plan: SetupPlan,
  target: SetupTarget,
  isSignedIn: boolean,
  ofData: readonly string[],
): string | undefined {
  const { request, running, repair } = target
  const view = running?.view
  const databasesTo = defaultToSet(request, plan.backupNode, view)?.to

  const changesDomain = request.domain !== undefined && request.domain !== view?.defaultDomain
  const changesCluster = plan.isNewCluster || repair !== undefined || databasesTo !== undefined || changesDomain
  const changesMachines = plan.machines.some((one) => changesOf(one).length > 0)
  if (isSignedIn && !changesCluster && !changesMachines && ofData.length === 0) return undefined

  const signIn = isSignedIn ? undefined : signInText(target)
  return planText(plan, request, { signIn, databasesTo, ofData, repairs: repair?.lines })
}

function signInText({ request, clusterId, isRestore, login }: SetupTarget): string {
  const replaced = login && login.cluster !== clusterId ? `, in place of the login to ${login.url}` : ''
  const reset = isRestore ? ' If that user cannot sign in, it gets a new password and loses its second factor.' : ''
  return `This computer signs in as ${request.admin}, with the role admin${replaced}.${reset}`
}

async function openFirewalls({ cli, connectionOf }: SetupNeeds, plans: readonly MachinePlan[]): Promise<void> {
  for (const { machine, nodeId, firewallRules } of plans) {
    cli.stderr.write(`${plain(nodeId)}: Adding the rules to ufw\n`)
    await connectionOf(machine).step('open_firewall', { rules: firewallRules.join('\n') })
  }
}
