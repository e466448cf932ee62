import { statSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { gte } from 'semver'
import type { Command } from '@commander-js/extra-typings'
import type { ApiClusterNode, ApiRollout } from '../../../api/types.ts'
import { DEPLOYED_SERVICE } from '../../../base/services/bounds.ts'
import { CliError, usageError } from '../../../base/errors.ts'
import type { SnakeCased } from '../../../base/json/field-names.ts'
import { VERSION } from '../../../base/version.ts'
import {
  downgradeRefusal,
  isBelowFloor,
  OLD_NODE_REMEDY,
  oldClusterRefusal,
  oldNodeCause,
} from '../../../base/version-floor.ts'
import type { UpgradePlan } from '../../../upgrades/plan/prepare-upgrade.ts'
import { ownRelease, packRelease, type Release, readRelease } from '../../../upgrades/releases/pack-release.ts'
import { upgradeTarget } from '../../../deploy/contract/deployment.ts'
import { confirmDowntime, dataOn, keptOn } from '../../deploy/confirm-downtime.ts'
import { packThenUpload } from '../../../project-file/service/pack-and-upload.ts'
import { announceWork } from '../../deploy/running-work.ts'
import type { CliContext } from '../../../client/context.ts'
import { unlessInterrupted } from '../../../client/interruption.ts'
import { type ActionWrapper, collect, countOption, type FlagsOf, withReport } from '../../../client/options.ts'
import { createTemporaryFolder } from '../../../client/temporary-folder.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { callMethod } from '../../../client/session/call-method.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'
import { followUpgrade } from '../../../client/session/follow/follow-upgrade.ts'
import { olderCommand } from '../../../client/session/older-command.ts'
import { affectedProjectsText } from './affected-projects.ts'
import type { NodejsChoice } from './upgrade-nodejs.ts'

type Plan = SnakeCased<UpgradePlan>
type Flags = FlagsOf<typeof upgradeCommand>

const NODEJS_ARCHIVE = /^node-(v\d|linux-)/

export function register(command: Command, wrap: ActionWrapper): void {
  upgradeCommand(command).action(wrap(upgrade))
}

const upgradeCommand = (command: Command) =>
  withReport(command.argument('[file]'))
    .option(
      '--nodejs <version>',
      'move the nodes to this Node.js: a version such as 26 or 26.15.1, a .tar.gz, or "installed"',
      collect,
    )
    .option('--node <id...>', 'upgrade only these nodes')
    .addOption(
      countOption(
        '--batch <nodes>',
        'number of workers to upgrade at a time after the first worker, 1 by default',
        1,
        DEPLOYED_SERVICE.countMax,
      ),
    )
    .option('--dry-run', 'show the upgrade order without upgrading')
    .option('--force', 'allow a downgrade, a reinstall, or another major version of Node.js')
    .option('--interrupt', 'kill running jobs and p2p exec commands instead of waiting')
    .option('-y, --yes', 'skip the confirmation prompt for stopping services with data')
    .addHelpText(
      'after',
      `
Upgrades one worker first, then the other workers, then the coordinators. On Linux, programs
and containers keep running. TypeScript services and singletons always restart.
The next node follows once the services are as healthy as before. Otherwise the node rolls back
automatically and the upgrade stops. Afterwards, "p2p status" lists the p2p commands and systemd
units that are outdated. Nodes keep their Node.js, unless --nodejs chooses another.
Exit codes: 0 done, 1 refused or failed, 130 interrupted.

Examples:
  npm pack && p2p upgrade p2p-core-4.0.0.tgz      in a clone of the new version
  p2p upgrade p2p-core-4.0.0.tgz --dry-run
  p2p upgrade p2p-core-4.0.0.tgz --node worker-1 --node worker-2
  p2p upgrade --nodejs 26                          the newest Node.js 26, and the same P2P Core
`,
    )

/** `p2p upgrade [FILE.tgz] [--nodejs VERSION]` */
async function upgrade(cli: CliContext, file: string | undefined, flags: Flags): Promise<number> {
  if (file === undefined && flags.nodejs === undefined)
    throw usageError('Nothing to upgrade to. Specify the p2p-core tarball created by "npm pack", or --nodejs VERSION')

  const tarball = file === undefined ? undefined : resolve(cli.workingDirectory, file)
  if (tarball !== undefined && statSync(tarball, { throwIfNoEntry: false })?.isFile() !== true)
    throw usageError(`File "${file}" not found. Specify the p2p-core tarball created by "npm pack"`)

  if (file !== undefined && NODEJS_ARCHIVE.test(basename(file)))
    throw usageError(`"${file}" is an archive of Node.js, not of P2P Core. Put --nodejs before each such archive`)

  // Suppress the usual notice that the CLI is outdated, because this command prints a similar notice when it finishes.
  const session = await connect(cli, flags, async () => {})
  using temporary = createTemporaryFolder('p2p-upgrade-')
  const given = { tarball, nodejs: flags.nodejs, directory: temporary.path }
  const target = await unlessInterrupted(cli, (signal) => readTarget(cli, given, signal))
  return target ? await upgradeTo(cli, session, { ...target, file }, flags) : INTERRUPTED
}

interface Target {
  release: Release
  nodejs: NodejsChoice | undefined
}

async function readTarget(
  cli: CliContext,
  given: { tarball: string | undefined; nodejs: string[] | undefined; directory: string },
  signal: AbortSignal,
): Promise<Target> {
  const release = given.tarball === undefined ? await ownRelease() : await readRelease(given.tarball, signal)
  if (given.nodejs === undefined) return { release, nodejs: undefined }

  const { chooseNodejs } = await cli.load(() => import('./upgrade-nodejs.ts'))
  return { release, nodejs: await chooseNodejs(cli, given.nodejs, given.directory, signal) }
}

async function upgradeTo(
  cli: CliContext,
  session: Session,
  { release, nodejs, file }: Target & { file: string | undefined },
  flags: Flags,
): Promise<number> {
  const { version } = release
  const request = {
    version,
    ...(nodejs && { nodejs: nodejs.version }),
    ...(file === undefined && { keep: true }),
    ...(flags.node && { nodes: flags.node }),
    ...(flags.batch !== undefined && { batch: flags.batch }),
    ...(flags.force && { force: true }),
  }

  const plan = await requestPlan(session, request)
  cli.stderr.write(planText(plan))
  if (plan.refusals.length > 0) {
    cli.stderr.write('Nothing was changed\n')
    await show(cli, flags.output, plan, () => '')
    return 1
  }

  if (plan.waves.length === 0) {
    cli.stderr.write('Nothing to do\n')
    await show(cli, flags.output, plan, () => '')
    return 0
  }

  cli.stderr.write(await affectedProjectsText(session, plan.from_version, plan.to_version))

  const architectures = plan.nodejs?.architectures ?? []
  nodejs?.requireBuilds(architectures)
  await announceRestarts(cli, session, plan, flags)
  if (flags.dryRun) {
    await show(cli, flags.output, plan, () => '')
    return 0
  }

  const bundle = await packThenUpload(cli, session, async (output, signal) => {
    const added = (await nodejs?.files(architectures, signal)) ?? []
    return packRelease({ version, files: [...release.files, ...added] }, output, signal)
  })
  if (!bundle) return INTERRUPTED

  const started = (await callMethod(session, {
    method: 'upgrades/begin',
    params: { ...request, digest: bundle.digest, ...(flags.interrupt && { interrupt: true }) },
    node: session.leaderTarget,
  })) as ApiRollout
  const { rollout, exitCode } = await followUpgrade(cli, session, started)

  if (rollout.state === 'succeeded' && nodejs) cli.stderr.write(await nodejsText(session, plan))
  if (rollout.state === 'succeeded' && file !== undefined) cli.stderr.write(`${commandText(version, file)}\n`)
  await show(cli, flags.output, rollout, () => '')
  return exitCode
}

async function requestPlan(session: Session, params: { version: string }): Promise<Plan> {
  // A leader of 3.20 would allow it.
  if (isBelowFloor(params.version)) throw new CliError('P2P_CLI_RELEASE_UNSUPPORTED', downgradeRefusal(params.version))

  const { nodes } = await session.call('GET /cluster/nodes')
  const plan = (await callMethod(session, { method: 'upgrades/plan', params, node: session.leaderTarget })) as Plan
  return gte(params.version, VERSION) ? withFloor(plan, nodes) : plan
}

/** Adds the nodes below the floor of the new release, which the leader does not know yet. They cannot be upgraded, or would be left behind. */
function withFloor(plan: Plan, nodes: readonly ApiClusterNode[]): Plan {
  const refusals = [...plan.refusals]
  const warnings = [...(plan.warnings ?? [])]
  for (const { node_id: nodeId, metadata } of nodes.filter((node) => isBelowFloor(node.metadata.version))) {
    if (plan.waves.flat().includes(nodeId))
      refusals.push({ code: 'P2P_DEPLOY_REFUSED', message: oldClusterRefusal(`Node ${nodeId}`, metadata.version) })
    else warnings.push(`${oldNodeCause(nodeId, metadata.version)}, so the cluster will refuse it. ${OLD_NODE_REMEDY}`)
  }
  return { ...plan, refusals, ...(warnings.length > 0 && { warnings }) }
}

/** Names the services with data that will stop, and the work that the upgrade waits for. */
async function announceRestarts(cli: CliContext, session: Session, plan: Plan, flags: Flags): Promise<void> {
  const nodeIds = plan.waves.flat()
  if (!flags.dryRun) await confirmDowntime(cli, await dataOn(session, nodeIds), flags)
  await announceWork(cli, session, nodeIds, flags)
}

async function nodejsText(session: Session, { to_version: version, nodejs, waves }: Plan): Promise<string> {
  const programs = new Set<string>()
  for (const node of waves.flat()) for (const name of await keptOn(session, node, 'kept_programs')) programs.add(name)

  const result = `These nodes, their gateways and their TypeScript services now run ${plain(upgradeTarget({ version, nodejs: nodejs?.to }))}\n`
  if (programs.size === 0) return result

  const advice =
    "Any that run on their node's Node.js keep the previous one until you restart them: p2p restart SERVICE"
  return `${result}These programs have kept running: ${[...programs].sort().map(plain).join(', ')}. ${advice}\n`
}

/** Returns a message stating whether the local CLI needs updating too. An upgrade changes the nodes, not the npm installation on this machine. */
function commandText(version: string, file: string): string {
  return version === VERSION ? `The p2p CLI is already at version ${VERSION}` : olderCommand(version, file)
}

/** Formats an upgrade plan: the order in which nodes are upgraded, and why any nodes are skipped. */
function planText(plan: Plan): string {
  const { waves, left_out: leftOut, refusals, warnings = [] } = plan
  const lines = [
    ...refusals.map(({ message }) => `Refused: ${plain(message)}`),
    ...warnings.map((warning) => `Warning: ${plain(warning)}`),
    ...leftOut.map(({ node_id: id, why }) => `Skipped: ${plain(id)} ${plain(why)}`),
  ]

  if (waves.length > 0) {
    const from = upgradeTarget({ version: plan.from_version, nodejs: plan.nodejs?.from.join(' or ') })
    const to = upgradeTarget({ version: plan.to_version, nodejs: plan.nodejs?.to })
    lines.push(
      `From ${plain(from)} to ${plain(to)}, in this order:`,
      ...waves.map((ids, index) => `  ${index + 1}. ${ids.map(plain).join(', ')}`),
      'On Linux, programs and containers keep running. Other services restart with their node',
    )
  }
  return lines.map((line) => `${line}\n`).join('')
}
