import { cpus } from 'node:os'
import { resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { usageError } from '../../../base/errors.ts'
import { loadConfig } from '../../../config/index.ts'
import type { CliContext } from '../../../client/context.ts'
import { withInterruption } from '../../../client/interruption.ts'
import { type ActionWrapper, type FlagsOf, optionSet, withOutput } from '../../../client/options.ts'
import { facts, type OutputFormat, show } from '../../../client/terminal/show.ts'
import type { PlotFileFacts } from '../../../client/storage-tools.ts'

type PlotFlags = FlagsOf<typeof withPlot>

const withPlot = optionSet((command) =>
  command
    .option('--config <file>', 'use the key file that plot_file names in this config file')
    .option('--file <path>', 'path of the key file (default: dist/services/plot)'),
)

export function register(command: Command, wrap: ActionWrapper): void {
  generatePlotCommand(command).action(wrap(generatePlot))
  showPlotCommand(command).action(wrap(showPlot))
  command.addHelpText(
    'after',
    '\nCopy the key file to the workers over a secure channel, and keep a copy elsewhere:\n  scp dist/services/plot worker1:P2P_Core/dist/services/\n',
  )
}

const generatePlotCommand = (command: Command) =>
  withOutput(withPlot(command.command('generate').description('Generate a key file, unless one already exists')))

/** `p2p plot generate`: creates a key file. */
async function generatePlot(cli: CliContext, flags: FlagsOf<typeof generatePlotCommand>): Promise<void> {
  const path = plotPath(cli, flags)
  const tools = (await cli.loadNodeRunner()).createStorageTools()
  const processors = cpus()
  cli.stderr.write(`CPU: ${processors.length} × ${processors[0]?.model.trim() || 'unknown model'}\n`)
  let shown = ''
  const onProgress = (fraction: number, text: string): void => {
    const line = `${text} ${Math.floor(fraction * 10) * 10} %`
    if (line !== shown) cli.stderr.write(`${line}\n`)
    shown = line
  }
  const plot = await withInterruption(cli, (signal) => tools.generatePlot(path, onProgress, signal))
  await showFacts(cli, flags.output, plot)
  cli.stderr.write(
    'Back up the key file to another machine. The vault cannot be unlocked without this file or the recovery key.\n',
  )
}

const showPlotCommand = (command: Command) =>
  withOutput(withPlot(command.command('info').description('Show the size, mode and fingerprint of the key file')))

/** `p2p plot info`: describes the key file. */
async function showPlot(cli: CliContext, flags: FlagsOf<typeof showPlotCommand>): Promise<void> {
  const path = plotPath(cli, flags)
  await showFacts(cli, flags.output, await (await cli.loadNodeRunner()).createStorageTools().plotInfo(path))
}

function showFacts(cli: CliContext, output: OutputFormat, plot: PlotFileFacts): Promise<void> {
  return show(cli, output, plot, () =>
    facts(cli, [
      ['Key file', plot.path],
      ['Size', formatBytes(plot.sizeBytes)],
      ['Mode', plot.mode],
      ['Fingerprint', plot.fingerprint],
    ]),
  )
}

function plotPath(cli: CliContext, { config, file }: PlotFlags): string {
  if (config !== undefined && file !== undefined) throw usageError('--config and --file cannot be used together')
  if (config !== undefined) return loadConfig({ file: config, workingDirectory: cli.workingDirectory }).plotFile
  return resolve(cli.workingDirectory, file ?? 'dist/services/plot')
}
