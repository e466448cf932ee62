import { setTimeout as pause } from 'node:timers/promises'
import type { Command } from '@commander-js/extra-typings'
import type { ApiDeploymentStatus } from '../../../api/types.ts'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { CliError } from '../../../base/errors.ts'
import { missingObjectsText, toleratesFailure } from '../../../buckets/contract/bucket-schemas.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { BUCKET_ARGUMENT, findBucket } from '../../../client/session/find-database.ts'
import { facts, show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { registerImport } from './bucket-import.ts'

type ShownBucket = NonNullable<ApiDeploymentStatus['bucket']>

const POLL_MS = 250
const RECOVERY_MS_MAX = 120_000

export function register(command: Command, wrap: ActionWrapper): void {
  command.addHelpText(
    'after',
    `
These commands are for services with the key "bucket" in p2p.yaml.

Examples:
  p2p bucket status shop-files
  p2p bucket import shop-files uploads/avatars --prefix avatars
  p2p bucket rebuild shop-files worker-2
  p2p bucket recover shop-files --accept-loss
`,
  )
  statusCommand(command).action(wrap(status))
  registerImport(command, wrap)
  rebuildCommand(command).action(wrap(rebuild))
  recoverCommand(command).action(wrap(recover))
}

const bucketCommand = (command: Command, name: string, description: string) =>
  subcommand(command, name, description).argument(...BUCKET_ARGUMENT)

const statusCommand = (command: Command) =>
  withOutput(bucketCommand(command, 'status', "Show a bucket's size and copies"))

const rebuildCommand = (command: Command) =>
  bucketCommand(command, 'rebuild', 'Set a damaged copy aside, and fill a new one from the others').argument(
    '<node>',
    'the node of the copy',
  )

const recoverCommand = (command: Command) =>
  bucketCommand(command, 'recover', 'Continue with one copy, because the other two are lost')
    .option('--accept-loss', 'although that copy may lack the latest uploads')
    .option('-y, --yes', 'accept the loss without asking again')

/** `p2p bucket status NAME` */
async function status(cli: CliContext, name: string, flags: FlagsOf<typeof statusCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { service } = await findBucket(session, name)
  const bucket = await statusOf(session, service)
  await show(cli, flags.output, { service, ...bucket }, () => textOf(cli, service, bucket))
}

/** `p2p bucket rebuild NAME NODE` */
async function rebuild(
  cli: CliContext,
  name: string,
  node: string,
  flags: FlagsOf<typeof rebuildCommand>,
): Promise<void> {
  const session = await connect(cli, flags)
  const { service } = await findBucket(session, name)
  await session.call('POST /api/buckets/{service}/rebuild', { params: { service }, body: { node_id: node } })
  cli.output.write(`${plain(`${node} will begin a new copy. To follow that, run: p2p bucket status ${service}`)}\n`)
}

/** `p2p bucket recover NAME` */
async function recover(cli: CliContext, name: string, flags: FlagsOf<typeof recoverCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { service } = await findBucket(session, name)
  if (flags.acceptLoss && !flags.yes && cli.input.isTTY) {
    const question = `${plain(service)} may lose its latest uploads. Make sure that its unreachable machines are off. Continue?`
    await confirm(cli, question)
  }
  const body = { accept_loss: flags.acceptLoss }
  await session.call('POST /api/buckets/{service}/recover', { params: { service }, body })

  const endMs = performance.now() + RECOVERY_MS_MAX
  while (performance.now() < endMs) {
    const bucket = await statusOf(session, service)
    if (bucket.copies.some(({ state }) => state === 'serving'))
      return void cli.output.write(textOf(cli, service, bucket))
    await pause(POLL_MS)
  }
  throw new CliError('P2P_DEPLOY_REFUSED', plain(`${service} has not started. For the cause, run: p2p why ${service}`))
}

async function statusOf(session: Session, service: string): Promise<ShownBucket> {
  const { bucket } = await session.call('GET /api/deployments/{service}', { params: { service } })
  return bucket ?? { copies: [] }
}

function textOf(cli: CliContext, service: string, bucket: ShownBucket): string {
  const { copies, objects, size_bytes: sizeBytes, missing, problem } = bucket
  if (copies.length === 0) return 'The bucket is stopped\n'

  const rows = table(cli, copies, [
    { title: 'NODE', value: (copy) => copy.node_id },
    { title: 'STATE', value: (copy) => copy.state },
    { title: 'GARAGE', value: (copy) => copy.version },
  ])
  const isRedundant = toleratesFailure(copies.map(({ state, is_complete: isComplete }) => ({ state, isComplete })))
  const lost = missing && missingObjectsText(service, missing)
  const summary = facts(cli, [
    [
      'Objects',
      sizeBytes === undefined ? 'unknown' : `${objects}, with ${formatBytes(sizeBytes)} (counted each minute)`,
    ],
    ['Failures tolerated', isRedundant ? 1 : 0],
    ['Problem', problem?.text],
    ['To fix it', problem?.remedy],
    ['Missing', lost && `${lost.text}. ${lost.remedy}`],
  ])
  return `${rows}\n${summary}`
}
