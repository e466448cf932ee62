import { Command, type CommandUnknownOpts, Help } from '@commander-js/extra-typings'
import { VERSION } from '../base/version.ts'
import { register as registerRun } from './commands/machines/run.ts'
import type { CliContext } from '../client/context.ts'
import { addHelp } from './help.ts'
import type { ActionWrapper } from '../client/options.ts'

/** Builds the Commander program for the given arguments without running it. Only the requested command is loaded. */
export async function createProgram(cli: CliContext, act: ActionWrapper): Promise<Command> {
  const { argv } = cli
  const program = rootCommand(act)
  // When running a node, do not load the command table, because it would stay in memory for as long as the node runs.
  if (runsNode(argv, act)) return program
  // If the first word is not the name of a command, one of the following words may be, as in `p2p help nodes` or `p2p complete -- nodes`.
  const [first = ''] = argv
  const mayAskHelp = first.startsWith('-') || first === 'help'
  const words = mayAskHelp || first === 'complete' ? argv : [first]
  await addCommands(program, { act, load: cli.load, isNeeded: (name) => words.includes(name) })
  await addCompletions(program, words)
  addHelp(program, mayAskHelp && argv.includes('--all'))
  return program
}

/** Builds the program with every command loaded, for the man page, the reference and tests. Its commands do nothing. */
export async function createFullProgram(): Promise<Command> {
  const act: ActionWrapper = () => async () => {}
  const program = rootCommand(act)
  await addCommands(program, { act, load: (part) => part(), isNeeded: () => true })
  await addCompletions(program, [])
  addHelp(program, true)
  return program
}

function rootCommand(wrap: ActionWrapper): Command {
  const program = new Command('p2p')
    .description('Deploy and run applications on your own machines.')
    .version(VERSION, '--version', 'show the version')
    .helpOption('-h, --help', 'show this help')
    .addHelpCommand(
      new Command('help')
        .argument('[command]')
        .description('Show help for a command')
        .helpGroup('Other commands:') as unknown as Command,
    )
    .enablePositionalOptions()
    .showSuggestionAfterError()
    .usage('--config FILE [options]\n       p2p <command> [options]')
  registerRun(program, wrap)
  return program
}

/** Registers every command by name, but loads the full definition only for the commands that are needed. */
async function addCommands(
  program: Command,
  { act, load, isNeeded }: { act: ActionWrapper; load: CliContext['load']; isNeeded: (name: string) => boolean },
): Promise<void> {
  const { COMMANDS } = await import('./command-table.ts')
  const terms = new Map<CommandUnknownOpts, string>()
  const help = new Help()
  program.configureHelp({ subcommandTerm: (command) => terms.get(command) ?? help.subcommandTerm(command) })
  for (const [group, entries] of Object.entries(COMMANDS)) {
    for (const entry of entries) {
      const command = program.command(entry.name).description(entry.summary).helpGroup(group)
      terms.set(command, `${entry.name} ${entry.usage}`.trim())
      if (isNeeded(entry.name)) (await load(entry.load)).register(command, act)
    }
  }
}

/** Whether the arguments consist solely of valid options for running a node, with no command, help flag or unknown option. */
function runsNode(argv: readonly string[], wrap: ActionWrapper): boolean {
  const run = new Command().exitOverride().configureOutput({ writeErr: () => {} })
  registerRun(run, wrap)
  try {
    const { operands, unknown } = run.parseOptions([...argv])
    return argv.length > 0 && operands.length === 0 && unknown.length === 0
  } catch {
    return false
  }
}

/** Adds `p2p completions`. The completion library inspects every command, so it is loaded last and only when needed. */
async function addCompletions(program: Command, argv: readonly string[]): Promise<void> {
  const group = 'This machine:'
  if (!argv.includes('completions') && !argv.includes('complete')) {
    program
      .command('completions <shell>')
      .description('Print a completion script for bash, zsh, fish or powershell')
      .helpGroup(group)
    return
  }
  const { default: addTo } = await import('@bomb.sh/tab/commander')
  addTo(program as unknown as Parameters<typeof addTo>[0], { completionCommandName: 'completions' })
  program.commands.find((command) => command.name() === 'completions')?.helpGroup(group)
}
