import type { Command } from '@commander-js/extra-typings'
import type { CaRotation } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput, withReport } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { facts, show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  rotateCaCommand(command).action(wrap(rotateCa))
  rotationStatusCommand(command).action(wrap(rotationStatus))
  finishRotationCommand(command).action(wrap(finishRotation))
  command.addHelpText(
    'after',
    `
The rotation advances automatically once every node has completed a phase, and survives
a coordinator restart. Calls are not interrupted.

Examples:
  p2p ca rotate --root
  p2p ca rotate status
  p2p ca rotate finish --force                    skip nodes that are permanently gone
`,
  )
}

const rotateCaCommand = (command: Command) =>
  withReport(command)
    .option('--issuing', 'rotate only the issuing CA and keep the root')
    .option('--root', 'rotate both the root and the issuing CA')
    .option('-y, --yes', 'skip the confirmation prompt')

/** `p2p ca rotate --root | --issuing` */
async function rotateCa(cli: CliContext, flags: FlagsOf<typeof rotateCaCommand>): Promise<void> {
  if (flags.root === flags.issuing) {
    throw usageError('Specify either --root (which includes the issuing CA) or --issuing')
  }
  const kind = flags.root ? 'root' : 'issuing'
  if (!flags.yes) await confirm(cli, `Every node will get a new certificate from a new ${kind} CA. Continue?`)
  const session = await connect(cli, flags)
  const rotation = await session.call('POST /api/ca/rotation', { body: { kind } })
  await show(cli, flags.output, rotation, () => describeRotation(cli, rotation))
  cli.stderr.write('The rotation continues in the background. Check progress: p2p ca rotate status\n')
}

const rotationStatusCommand = (command: Command) =>
  withOutput(subcommand(command, 'status', 'Show rotation progress and the nodes still pending'))

/** `p2p ca rotate status` */
async function rotationStatus(cli: CliContext, flags: FlagsOf<typeof rotationStatusCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { rotation } = await session.call('GET /api/ca/rotation')
  await show(cli, flags.output, rotation, () =>
    rotation ? describeRotation(cli, rotation) : 'The CA has not been rotated\n',
  )
}

const finishRotationCommand = (command: Command) =>
  withOutput(subcommand(command, 'finish', 'Finish the rotation without waiting for pending nodes'))
    .option('--force', 'skip pending nodes; they are disconnected until they fetch a new certificate')
    .option('-y, --yes', 'skip the confirmation prompt')

/** `p2p ca rotate finish` */
async function finishRotation(cli: CliContext, flags: FlagsOf<typeof finishRotationCommand>): Promise<void> {
  const { force = false } = flags
  const question = 'Pending nodes will be disconnected until they fetch a new certificate. Continue?'
  if (force && !flags.yes) await confirm(cli, question)
  const session = await connect(cli, flags)
  const rotation = await session.call('POST /api/ca/rotation/finish', { body: { force } })
  await show(cli, flags.output, rotation, () => describeRotation(cli, rotation))
}

const PHASES: Record<CaRotation['phase'], string> = {
  distributing: '1 of 3: distributing the new root to all nodes',
  renewing: '2 of 3: issuing node certificates from the new CA',
  dropping: '3 of 3: removing the old CA',
  done: 'done: the old CA is no longer trusted',
}

const MISSING: Record<CaRotation['waiting_for'][number]['missing'], string> = {
  trust: 'does not trust the new root yet',
  certificate: 'has no certificate from the new CA yet',
  drop: 'still trusts the old root',
}

function describeRotation(cli: CliContext, rotation: CaRotation): string {
  const nowMs = cli.wallMs()
  const head = facts(cli, [
    ['Scope', rotation.kind === 'root' ? 'root and issuing CA' : 'issuing CA'],
    ['Phase', PHASES[rotation.phase]],
    ['Started', relativeTime(rotation.started_at_ms, nowMs)],
    ['Progress', `${rotation.nodes_followed} of ${rotation.nodes_total} nodes`],
    ['Old', rotation.old_fingerprint],
    ['New', rotation.new_fingerprint],
    ...(rotation.left_behind.length > 0
      ? [['Skipped', rotation.left_behind.map((id) => plain(id)).join(', ')] as [string, string]]
      : []),
  ])
  if (rotation.waiting_for.length === 0) return head
  const laggards = table(cli, rotation.waiting_for, [
    { title: 'WAITING FOR', value: (node) => node.node_id },
    { title: 'STATUS', value: (node) => node.status },
    { title: 'MISSING', value: (node) => MISSING[node.missing] },
  ])
  return `${head}\n${laggards}`
}
