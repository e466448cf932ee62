import { statSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import type { ApiRollout } from '../../../api/types.ts'
import { DEPLOYED_SERVICE } from '../../../base/services/bounds.ts'
import { CliError } from '../../../base/errors.ts'
import type { SnakeCased } from '../../../base/json/field-names.ts'
import { VERSION } from '../../../base/version.ts'
import type { UpgradePlan } from '../../../upgrades/plan/prepare-upgrade.ts'
import { confirmDowntime, dataOn } from '../../deploy/confirm-downtime.ts'
import { uploadRelease } from '../../../project-file/service/pack-and-upload.ts'
import { announceWork } from '../../deploy/running-work.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, countOption, type FlagsOf, withConnection, withOutput } from '../../../client/options.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { callMethod } from '../../../client/session/call-method.ts'
import { connect } from '../../../client/session/connect.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'
import { followUpgrade } from '../../../client/session/follow/follow-upgrade.ts'
import { olderCommand } from '../../../client/session/older-command.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  upgradeCommand(command).action(wrap(upgrade))
}

const upgradeCommand = (command: Command) =>
  withOutput(withConnection(command.argument('<file>')))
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
    .option('--force', 'allow downgrading or reinstalling the same version')
    .option('--interrupt', 'kill running jobs and p2p exec commands instead of waiting')
    .option('-y, --yes', 'skip the confirmation prompt for stopping services with data')
    .addHelpText(
      'after',
      `
Upgrades one worker first, then the other workers, then the coordinators. On Linux, programs
and containers keep running if both releases are 3.5 or later. Otherwise, as when upgrading from
3.4, every service restarts with its node. TypeScript services and singletons always restart.
The next node follows once the services are as healthy as before. Otherwise the node rolls back
automatically and the upgrade stops. Afterwards, "p2p status" lists the p2p commands and systemd
units that are outdated.
Exit codes: 0 done, 1 refused or failed, 130 interrupted.

Examples:
  npm pack && p2p upgrade p2p-core-3.20.0.tgz      in a clone of the new version
  p2p upgrade p2p-core-3.20.0.tgz --dry-run
  p2p upgrade p2p-core-3.20.0.tgz --node worker-1 --node worker-2
`,
    )

/** `p2p upgrade FILE.tgz` */
async function upgrade(cli: CliContext, file: string, flags: FlagsOf<typeof upgradeCommand>): Promise<number> {
  const tarball = resolve(cli.workingDirectory, file)
  if (statSync(tarball, { throwIfNoEntry: false })?.isFile() !== true) {
    throw new CliError('P2P_CLI_USAGE', `File "${file}" not found. Specify the p2p-core tarball created by "npm pack"`)
  }
  // Suppress the usual notice that the CLI is outdated, because this command prints a similar notice when it finishes.
  const session = await connect(cli, flags, async () => {})
  const request = {
    ...(flags.node && { nodes: flags.node }),
    ...(flags.batch !== undefined && { batch: flags.batch }),
    ...(flags.force && { force: true }),
  }
  // Coordinators of earlier releases do not wait for running jobs before an upgrade, so in that case this command waits for them.
  let plan: (SnakeCased<UpgradePlan> & { waits_for_jobs?: true }) | undefined
  const program = await uploadRelease(cli, session, tarball, async (version) => {
    plan = (await callMethod(session, {
      method: 'upgrades/plan',
      params: { ...request, version },
      node: session.leaderTarget,
    })) as SnakeCased<UpgradePlan>
    cli.stderr.write(planText(plan))
    if (plan.refusals.length > 0) return false
    const nodeIds = plan.waves.flat()
    if (!flags.dryRun) await confirmDowntime(cli, await dataOn(session, nodeIds, version), flags)
    const action = flags.interrupt ? 'interrupt' : plan.waits_for_jobs || flags.dryRun ? 'name' : 'wait'
    return (await announceWork(cli, session, nodeIds, action)) && !flags.dryRun
  })
  if (plan && plan.refusals.length > 0) {
    cli.stderr.write('Nothing was changed\n')
    await show(cli, flags.output, plan, () => '')
    return 1
  }
  if (plan && flags.dryRun) {
    await show(cli, flags.output, plan, () => '')
    return 0
  }
  if (!program) return INTERRUPTED
  const { digest, version } = program
  const started = (await callMethod(session, {
    method: 'upgrades/begin',
    params: { ...request, digest, version, ...(flags.interrupt && plan?.waits_for_jobs && { interrupt: true }) },
    node: session.leaderTarget,
  })) as ApiRollout
  const { rollout, exitCode } = await followUpgrade(cli, session, started)
  if (rollout.state === 'succeeded') cli.stderr.write(`${commandText(version, file)}\n`)
  await show(cli, flags.output, rollout, () => '')
  return exitCode
}

/** Returns a message stating whether the local CLI needs updating too. An upgrade changes the nodes, not the npm installation on this machine. */
function commandText(version: string, file: string): string {
  return version === VERSION ? `The p2p CLI is already at version ${VERSION}` : olderCommand(version, file)
}

/** Formats an upgrade plan: the order in which nodes are upgraded, and why any nodes are skipped. */
function planText({
  from_version: from,
  to_version: to,
  waves,
  left_out: leftOut,
  refusals,
}: SnakeCased<UpgradePlan>): string {
  const names = (ids: readonly string[]): string => ids.map(plain).join(', ')
  const lines = [
    ...refusals.map(({ message }) => `Refused: ${plain(message)}`),
    ...leftOut.map(({ node_id: id, why }) => `Skipped: ${plain(id)} ${plain(why)}`),
    ...(waves.length > 0 ? [`From ${plain(from)} to ${plain(to)}, in this order:`] : []),
    ...waves.map((ids, index) => `  ${index + 1}. ${names(ids)}`),
    ...(waves.length > 0
      ? [
          'On Linux, programs and containers keep running if both releases are 3.5 or later. Other services restart with their node',
        ]
      : []),
  ]
  return lines.map((line) => `${line}\n`).join('')
}
