import type { Command } from '@commander-js/extra-typings'
import { CliError, codeOf, DeployError, messageOf } from '../../../base/errors.ts'
import { type DataDirection, TRANSFER_EXIT } from '../../../deploy/contract/service-command.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext, Input } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'
import { followCommand, type StreamOptions } from '../services/follow-command.ts'
import { exportToFile, openImportFile } from './transfer-files.ts'
import { registerUnusedData } from './unused-data.ts'
import { registerUpgrade } from './data-upgrade.ts'
import { registerCheck } from './data-check.ts'
import { registerKeep } from './data-keep.ts'

type DataFlags = FlagsOf<typeof exportCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  exportCommand(command).action(wrap(exportData))
  importCommand(command).action(wrap(importData))
  registerUnusedData(command, wrap)
  registerUpgrade(command, wrap)
  registerKeep(command, wrap)
  registerCheck(command, wrap)
  command.addHelpText(
    'after',
    `
Without a command, lists the data that is not in use: what a move, an import or a restore
set aside, and what a service left behind on a node. It stays until you delete it.
So does what an instance wrote outside its volumes, as far as the node has room for it.

The file is a plain tar archive; "-" means standard output or input. An export to a name that
ends in .gz or .tgz is compressed, and an import accepts gzip. The service starts again even
if the command is interrupted. A failed import leaves the data in use unchanged.

Examples:
  p2p data check shop
  p2p data postgres
  p2p data restore postgres worker-1-3fa9c2d1
  p2p data keep shop-web
  p2p data export postgres postgres.tar.gz
  p2p data import postgres postgres.tar.gz
  tar -c -C ./uploads . | p2p data import wiki - --yes
`,
  )
}

const transferCommand = (command: Command, name: DataDirection, description: string) =>
  subcommand(command, name, description)
    .arguments('<service> <file>')
    .option('--node <id>', 'node to use, if the service has data on several nodes')
    .option('--volume <name>', "the data directory that holds this volume of the service's project")
    .option('-y, --yes', 'stop the service without asking')

const exportCommand = (command: Command) =>
  transferCommand(command, 'export', 'Stop a service, save its data as a tar file and start it again')
const importCommand = (command: Command) =>
  transferCommand(command, 'import', "Replace a service's data with the contents of a tar file")

/** `p2p data export SERVICE FILE` */
async function exportData(cli: CliContext, service: string, path: string, flags: DataFlags): Promise<number> {
  const session = await connect(cli, flags)
  const { deployment } = await session.call('GET /api/deployments/{service}', { params: { service } })
  if (!flags.yes && (!deployment.is_stopped || deployment.volumes))
    await confirm(
      cli,
      `${plain(service)} will be stopped until the export has finished${sharingText(deployment)}. Continue?`,
    )
  return exportToFile(cli, service, path, async (onOutput) => {
    const exitCode = await transfer(cli, session, { service, direction: 'export', flags, onOutput })
    return { exitCode, isComplete: exitCode !== INTERRUPTED }
  })
}

/** `p2p data import SERVICE FILE` */
async function importData(cli: CliContext, service: string, path: string, flags: DataFlags): Promise<number> {
  using file = await openImportFile(cli, path, `Pack it first: tar -cf data.tar -C ${path} .`)
  const session = await connect(cli, flags)
  const { deployment } = await session.call('GET /api/deployments/{service}', { params: { service } })
  if (!flags.yes) {
    const restart = deployment.is_stopped ? '' : ', and the service will be stopped briefly'
    await confirm(cli, `All data of ${plain(service)} will be replaced${restart}${sharingText(deployment)}. Continue?`)
  }

  const code = await transfer(cli, session, { service, direction: 'import', flags, input: file.input })
  const next = deployment.is_stopped ? `. Start it with: p2p start ${plain(service)}` : ''
  if (code === 0) cli.stderr.write(`Imported the data of ${plain(service)}${next}\n`)
  return code
}

function sharingText({ volumes }: { volumes?: object | undefined }): string {
  return volumes ? '. This also applies to any service that shares its volumes' : ''
}

interface TransferRequest {
  service: string
  direction: DataDirection
  flags: DataFlags
  input?: Input
  onOutput?: (bytes: Uint8Array) => Promise<void>
}

/**
 * Runs a transfer and prints the node's messages.
 * @returns 0, 1 if the data was transferred but the service is not running, or 130 if interrupted
 * @throws {CliError} if the transfer failed or its result is unknown
 */
async function transfer(cli: CliContext, session: Session, request: TransferRequest): Promise<number> {
  const { service, direction, flags, input, onOutput } = request
  const unknown =
    direction === 'import'
      ? `${service} has either all of its previous data or all of the imported data. Run the import again to be sure`
      : 'The export is incomplete'
  const messages: Uint8Array[] = []
  const stderr = { write: (bytes: Uint8Array) => messages.push(bytes) }
  const lines = (): string[] => Buffer.concat(messages).toString().split('\n').filter(Boolean).map(plain)
  const send = (options: StreamOptions) =>
    session.call(`POST /api/deployments/{service}/data/${direction}`, {
      ...options,
      params: { service },
      body: { node: flags.node, volume: flags.volume },
    })

  const streams = { input, onOutput, stderr, leavesAtOnce: true } as const
  const exitCode = await followCommand(cli, session, service, input && { input: true }, send, streams).catch(
    (error: unknown) => {
      if (codeOf(error) !== 'P2P_CLI_UNREACHABLE') throw error
      const causes = [...lines().slice(-1), messageOf(error)].map((text) => text.replace(/\.$/, ''))
      throw new CliError('P2P_CLI_UNREACHABLE', [...causes, unknown].join('. '))
    },
  )

  if (exitCode === TRANSFER_EXIT.failed)
    throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot ${direction} the data of ${service}. ${lines().at(-1)}`)
  if (exitCode === INTERRUPTED) {
    cli.stderr.write(`Interrupted. ${plain(unknown)}\n`)
    return INTERRUPTED
  }

  for (const line of lines()) cli.stderr.write(`${line}\n`)
  return exitCode === TRANSFER_EXIT.done ? 0 : 1
}
