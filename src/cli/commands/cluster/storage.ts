import { stat } from 'node:fs/promises'
import { resolve } from 'node:path'
import { type Command, Option } from '@commander-js/extra-typings'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { usageError } from '../../../base/errors.ts'
import { loadConfig, type NodeConfig } from '../../../config/index.ts'
import type { Unlock } from '../../../node/index.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  type FlagsOf,
  optionSet,
  wholeNumber,
  withOutput,
  withUnlock,
} from '../../../client/options.ts'
import { facts, type OutputFormat, show, showRows } from '../../../client/terminal/show.ts'
import { askNewSecret, askSecret } from '../../../client/prompt.ts'
import type { NewKey, StorageAccess, StorageCheck, StorageTools } from '../../../client/storage-tools.ts'
import { chooseUnlock } from '../../unlock.ts'

type StorageFlags = FlagsOf<typeof withVault>

interface Work {
  tools: StorageTools
  access: StorageAccess
  backup: NodeConfig['backup']
  config: NodeConfig
}

async function open(cli: CliContext, flags: StorageFlags): Promise<Work> {
  const config = loadConfig({
    file: flags.config,
    environment: cli.environment,
    workingDirectory: cli.workingDirectory,
    storagePath: flags.storage,
  })
  const { storagePath, plotFile, backup } = config
  const unlock = await chooseUnlock(cli, flags, storagePath)
  return {
    tools: (await cli.loadNodeRunner()).createStorageTools(),
    access: { storagePath, plotFile, unlock },
    backup,
    config,
  }
}

const withVault = optionSet((command) =>
  withUnlock(
    command
      .requiredOption('--config <file>', 'config file of the node that owns the vault')
      .option('--storage <path>', 'path of the vault (overrides the config file)'),
  ),
)

export function register(command: Command, wrap: ActionWrapper): void {
  verifyStorageCommand(command).action(wrap(verifyStorage))
  listStorageCommand(command).action(wrap(listStorage))
  backupStorageCommand(command).action(wrap(backupStorage))
  drillStorageCommand(command).action(wrap(drillStorage))
  restoreStorageCommand(command).action(wrap(restoreStorage))
  repairStorageCommand(command).action(wrap(repairStorage))
  rekeyStorageCommand(command).action(wrap(rekeyStorage))
  importArchiveCommand(command).action(wrap(importArchive))
}

const verifyStorageCommand = (command: Command) =>
  withOutput(withVault(command.command('verify').description('Verify every record in the vault')))

/** `p2p storage verify` */
async function verifyStorage(cli: CliContext, flags: FlagsOf<typeof verifyStorageCommand>): Promise<void> {
  const { tools, access } = await open(cli, flags)
  await showCheck(cli, flags.output, access.storagePath, await tools.verify(access))
}

const listStorageCommand = (command: Command) =>
  withOutput(
    withVault(command.command('list [prefix]').description('List the names of the vault entries (never shows values)')),
  )

/** `p2p storage list [PREFIX]` */
async function listStorage(
  cli: CliContext,
  prefix: string | undefined,
  flags: FlagsOf<typeof listStorageCommand>,
): Promise<void> {
  const { tools, access } = await open(cli, flags)
  await showRows(
    cli,
    flags.output,
    await tools.list(access, prefix ?? ''),
    [
      { title: 'KEY', value: (row) => row.key },
      { title: 'SIZE', value: (row) => formatBytes(row.sizeBytes), align: 'right' },
      { title: 'REVISION', value: (row) => row.revision, align: 'right' },
    ],
    prefix === undefined ? 'The vault is empty' : `No vault entry names start with ${prefix}`,
  )
}

const backupStorageCommand = (command: Command) =>
  withVault(
    command
      .command('backup <file>')
      .description('Write an encrypted backup to a new file (works while the node is running)'),
  )

/** `p2p storage backup FILE` */
async function backupStorage(
  cli: CliContext,
  file: string,
  flags: FlagsOf<typeof backupStorageCommand>,
): Promise<void> {
  const { tools, access, config } = await open(cli, flags)
  const path = resolve(cli.workingDirectory, file)
  const { revision, entries, sizeBytes, asOfMs } = await tools.backup(access, path, config)
  const asOf = new Date(asOfMs).toISOString()
  cli.stderr.write(
    `Wrote ${path}: ${entries} entries, ${formatBytes(sizeBytes)}, up to commit ${revision} (all writes acknowledged by ${asOf}). ` +
      'The backup was verified and unlocks with the same key as the vault\n',
  )
}

const drillStorageCommand = (command: Command) =>
  withOutput(
    withVault(
      command
        .command('drill [file]')
        .description('Test that a backup, or the vault itself, can be restored (changes nothing)'),
    ),
  ).option('--recovery-key', 'prompt for the recovery key and test that it unlocks the vault')

/** `p2p storage drill [FILE]` */
async function drillStorage(
  cli: CliContext,
  file: string | undefined,
  flags: FlagsOf<typeof drillStorageCommand>,
): Promise<void> {
  const config = loadConfig({
    file: flags.config,
    workingDirectory: cli.workingDirectory,
    storagePath: flags.storage,
  })
  const { storagePath, plotFile, certificateEntries } = config
  const unlock: Unlock = flags.recoveryKey
    ? { kind: 'recovery', recoveryKey: cli.environment.P2P_RECOVERY_KEY || (await askSecret(cli, 'Recovery key')) }
    : await chooseUnlock(cli, flags, storagePath)
  const tools = (await cli.loadNodeRunner()).createStorageTools()
  const path = file === undefined ? undefined : resolve(cli.workingDirectory, file)
  const report = await tools.drill({ storagePath, plotFile, unlock }, path, certificateEntries.caKey)
  await show(cli, flags.output, { path: path ?? storagePath, ...report }, () =>
    facts(cli, [
      [path === undefined ? 'Vault' : 'Backup', path ?? storagePath],
      [
        'State',
        report.usesEtcd
          ? "intact; the cluster's state is in etcd"
          : `intact; a ${report.cluster === undefined ? 'worker' : 'coordinator'} can start from it`,
      ],
      ['Cluster', report.cluster],
      ['Fingerprint', report.fingerprint],
      ['Last commit', report.revision],
      ['Entries', report.entries],
      ['Size', formatBytes(report.sizeBytes)],
    ]),
  )
  if (report.usesEtcd && unlock.kind === 'recovery') {
    cli.stderr.write(
      "This tested only this node's own key. The cluster's backups need the key of the first coordinator. To test that key: p2p storage drill BACKUP --recovery-key --config FILE\n",
    )
  }
}

const restoreStorageCommand = (command: Command) =>
  withVault(
    command
      .command('restore [file]')
      .description(
        'Restore the vault from a backup, or the newest in a directory (default: the configured backup locations)',
      ),
  ).option('--cluster <name>', 'cluster to restore, if several share a backup location')

/** `p2p storage restore [FILE]` */
async function restoreStorage(
  cli: CliContext,
  file: string | undefined,
  flags: FlagsOf<typeof restoreStorageCommand>,
): Promise<void> {
  const { tools, access, backup: configured } = await open(cli, flags)
  const path = resolve(cli.workingDirectory, file ?? '')
  if (file !== undefined && !(await stat(path).catch(() => undefined))?.isDirectory()) {
    const { entries } = await tools.restore(access, path)
    cli.stderr.write(`Restored ${access.storagePath} from ${file}: ${entries} entries\n`)
    return
  }
  const credentials = { file: undefined, secretName: undefined }
  const backup =
    file === undefined ? configured : { places: [{ kind: 'folder', name: file, path } as const], credentials }
  if (!backup) throw usageError('No backup locations are configured. Specify a backup FILE')
  const { entries, found } = await tools.restoreNewest(access, backup, flags.cluster)
  cli.stderr.write(`Restored ${access.storagePath} from ${found.name} in ${found.from}: ${entries} entries\n`)
  for (const place of found.unasked) cli.stderr.write(`A newer backup may exist in ${place}\n`)
}

const repairStorageCommand = (command: Command) =>
  withVault(command.command('repair').description('Truncate a corrupt vault, discarding all commits after --to-seq'))
    .addOption(
      new Option('--to-seq <number>', 'last commit to keep, as reported by "p2p storage verify"')
        .argParser(wholeNumber(0, Number.MAX_SAFE_INTEGER))
        .makeOptionMandatory(),
    )
    .option('-y, --yes', 'skip the confirmation prompt')

/** `p2p storage repair --to-seq N` */
async function repairStorage(cli: CliContext, flags: FlagsOf<typeof repairStorageCommand>): Promise<void> {
  if (!flags.yes) await confirm(cli, `Everything committed after ${flags.toSeq} will be lost. Continue?`)
  const { tools, access } = await open(cli, flags)
  const { entries, sequence } = await tools.repair(access, flags.toSeq)
  cli.stderr.write(`${access.storagePath} now ends at commit ${sequence}, with ${entries} entries\n`)
}

type RekeyFlags = FlagsOf<typeof rekeyStorageCommand>

const rekeyStorageCommand = (command: Command) =>
  withVault(
    command.command('rekey').description('Change the key that unlocks the vault (does not re-encrypt the data)'),
  )
    .option('--new-plot <file>', 'switch to this key file, which is generated if it does not exist')
    .option('--new-password', 'switch to a password; prompts twice (env: P2P_NEW_PASSWORD)')
    .option('--new-recovery-key', 'generate a new recovery key, which is shown only once')

/** `p2p storage rekey` */
async function rekeyStorage(cli: CliContext, flags: RekeyFlags): Promise<void> {
  const requested = [flags.newPlot !== undefined, flags.newPassword === true, flags.newRecoveryKey === true].filter(
    Boolean,
  ).length
  if (requested !== 1) throw usageError('Specify exactly one of --new-plot FILE, --new-password or --new-recovery-key')
  const { tools, access } = await open(cli, flags)
  const recoveryKey = await tools.rekey(access, await newKey(cli, flags))
  if (recoveryKey !== undefined) {
    cli.stderr.write('New recovery key (shown only once; the old key no longer works):\n')
    cli.output.write(`${recoveryKey}\n`)
    cli.stderr.write(
      'With several coordinators, also keep the key that the first one had when the others were added: only that key opens all of their backups\n',
    )
  } else
    cli.stderr.write(
      `${access.storagePath} now unlocks with ${flags.newPlot === undefined ? 'the new password' : flags.newPlot}\n`,
    )
}

async function newKey(cli: CliContext, flags: RekeyFlags): Promise<NewKey> {
  if (flags.newPlot !== undefined) return { kind: 'plot', plotFile: resolve(cli.workingDirectory, flags.newPlot) }
  if (flags.newRecoveryKey) return { kind: 'recovery' }
  const password = cli.environment.P2P_NEW_PASSWORD || (await askNewSecret(cli, 'New vault password'))
  return { kind: 'password', password }
}

type ImportFlags = FlagsOf<typeof importArchiveCommand>

const importArchiveCommand = (command: Command) =>
  withOutput(
    withVault(
      command
        .command('import <archive>')
        .description('Import an archive from the Python version (data/p2p_*.bin) into the vault'),
    ),
  )
    .option('--archive-plot <file>', 'key file that unlocks the archive, if the vault uses a different one')
    .option('--archive-password', "prompt for the archive's password (env: P2P_ARCHIVE_PASSWORD)")

/** `p2p storage import ARCHIVE` */
async function importArchive(cli: CliContext, archive: string, flags: ImportFlags): Promise<void> {
  if (flags.archivePlot !== undefined && flags.archivePassword) {
    throw usageError('--archive-plot and --archive-password cannot be used together')
  }
  const { tools, access } = await open(cli, flags)
  const source = {
    file: resolve(cli.workingDirectory, archive),
    unlock: await archiveUnlock(cli, flags),
    plotFile: flags.archivePlot === undefined ? access.plotFile : resolve(cli.workingDirectory, flags.archivePlot),
  }
  const { imported, recoveryKey } = await tools.importArchive(access, source)
  await showRows(
    cli,
    flags.output,
    imported,
    [
      { title: 'FILE', value: (row) => row.from },
      { title: 'ENTRY', value: (row) => row.to },
      { title: 'SIZE', value: (row) => formatBytes(row.sizeBytes), align: 'right' },
    ],
    'The archive is empty',
  )
  if (recoveryKey !== undefined) {
    cli.stderr.write(`Created ${access.storagePath}. Recovery key (shown only once):\n  ${recoveryKey}\n`)
  }
}

async function archiveUnlock(cli: CliContext, flags: ImportFlags): Promise<Unlock> {
  const { P2P_ARCHIVE_PASSWORD: fromEnvironment } = cli.environment
  if (flags.archivePlot !== undefined || (!flags.archivePassword && !fromEnvironment)) return { kind: 'plot' }
  return { kind: 'password', password: fromEnvironment || (await askSecret(cli, 'Archive password')) }
}

function showCheck(cli: CliContext, output: OutputFormat, path: string, check: StorageCheck): Promise<void> {
  return show(cli, output, { path, ...check }, () =>
    facts(cli, [
      ['Vault', path],
      ['State', 'intact: all records verified'],
      ['Last commit', check.sequence],
      ['Entries', check.entries],
      ['Size', formatBytes(check.sizeBytes)],
      [
        'Torn write',
        check.tornBytes === 0
          ? undefined
          : `${check.tornBytes} bytes of an unfinished commit, to be discarded at the next start`,
      ],
    ]),
  )
}
