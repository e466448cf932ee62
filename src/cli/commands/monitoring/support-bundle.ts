import { writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { createGzip } from 'node:zlib'
import { type Command, Option } from '@commander-js/extra-typings'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { messageOf, usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, wholeNumber, withConnection } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { type SupportFile, bundleParts } from '../../support/bundle-parts.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  supportBundleCommand(command).action(wrap(supportBundle))
}

const supportBundleCommand = (command: Command) =>
  withConnection(command)
    .option('--file <file>', 'output file, which must not exist (default: ./p2p-support-TIME.tar.gz)')
    .addOption(
      new Option('--lines <count>', 'number of recent log lines to include')
        .argParser(wholeNumber(1, 100_000))
        .default(5_000),
    )
    .addHelpText(
      'after',
      `
The bundle contains versions, configuration, members, deployments, certificate details,
metrics, audit records and recent logs as JSON. Passwords, tokens and keys are redacted,
including in logs. Names and addresses are not redacted.
`,
    )

/** `p2p support-bundle`. Prints the name of the file, so that a script can use it. */
async function supportBundle(
  cli: CliContext,
  { file, lines, ...flags }: FlagsOf<typeof supportBundleCommand>,
): Promise<void> {
  const session = await connect(cli, flags)
  const wallMs = cli.wallMs()
  const time = new Date(wallMs).toISOString().slice(0, 19).replace(/[-:]/g, '').replace('T', '-')
  const folder = `p2p-support-${time}`
  const path = resolve(cli.workingDirectory, file ?? `${folder}.tar.gz`)
  const parts = await bundleParts(session, { lines, wallMs, onPart: (name) => progress(cli, name) })
  if (cli.stderr.isTTY) cli.stderr.write('\r\u001B[K')
  const bytes = await archiveOf(folder, parts.files, wallMs)
  try {
    // The bundle holds sensitive cluster details, so only its owner may read it. Never overwrite an existing file.
    writeFileSync(path, bytes, { mode: 0o600, flag: 'wx' })
  } catch (error) {
    throw usageError(`Cannot write ${path}: ${messageOf(error)}. Choose another path with --file`)
  }
  await (await cli.loadNodeRunner()).keepOutOfRepository(path)
  for (const { name, why } of parts.missing) cli.stderr.write(`Skipped ${plain(name)}: ${plain(why)}\n`)
  cli.stderr.write(
    `${parts.files.length} files, ${formatBytes(bytes.length)}. Secrets were redacted, but review the bundle before you share it.\n`,
  )
  cli.output.write(`${path}\n`)
}

function progress({ stderr }: CliContext, name: string): void {
  if (stderr.isTTY) stderr.write(`\r\u001B[K${plain(name)} …`)
}

/** Returns a gzipped tar archive (POSIX ustar) with the files in one directory. */
async function archiveOf(folder: string, files: readonly SupportFile[], modifiedMs: number): Promise<Buffer> {
  const { pack } = await import('tar-stream')
  const archive = pack()
  const packed = buffer(archive.pipe(createGzip()))
  for (const { name, text } of files) {
    archive.entry({ name: `${folder}/${name}`, mode: 0o600, mtime: new Date(modifiedMs) }, text)
  }
  archive.finalize()
  return packed
}
