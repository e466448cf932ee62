import { Command } from 'commander'
import { VERSION } from '../base/version.ts'
import { defineRun } from './define/run-command.ts'
import type { CliHost } from './host.ts'

/** Function behind a command. It gets the host and the parsed arguments, and returns the exit code, or nothing for 0. */
export type Handler = (host: CliHost, ...words: never[]) => Promise<number | void>

/** Turns "load this function" into a commander action, so that a command costs nothing until it runs. */
export type Act = (load: () => Promise<Handler>) => (...words: unknown[]) => Promise<void>

/**
 * The whole command line, without running anything.
 * @param onExitCode told the exit code of the command that ran
 */
export async function createProgram(host: CliHost, onExitCode: (code: number) => void): Promise<Command> {
  const act: Act =
    (load) =>
    async (...words) => {
      const handler = await host.load(load)
      // Commander appends the command itself to the arguments and options.
      onExitCode((await handler(host, ...(words.slice(0, -1) as never[]))) ?? 0)
    }
  const program = new Command('p2p')
    .description("Runs a team's services on its own machines: mutual TLS everywhere, typed RPC, gossip membership.")
    .version(VERSION, '--version', 'show the version')
    .helpOption('-h, --help', 'show this help')
    .addHelpCommand(
      new Command('help').argument('[command]').description('Show the help of a command').helpGroup('Other commands:'),
    )
    .enablePositionalOptions()
    .showSuggestionAfterError()
    .usage('--config FILE [options]\n       p2p <command> [options]')
  defineRun(program, act)
  // A node would keep the definitions of all commands in its memory for as long as it runs.
  if (runsNode(host.argv, act)) return program
  program.addCommand(await localCommand(host, onExitCode))
  const { defineCommands } = await import('./define/all-commands.ts')
  defineCommands(program, act)
  await addCompletions(program, host)
  return program.addHelpText('after', EXAMPLES)
}

/** Whether these words are options of a node and nothing else: no command, no question for help, no mistake. */
function runsNode(argv: readonly string[], act: Act): boolean {
  const run = new Command().exitOverride().configureOutput({ writeErr: () => {} })
  defineRun(run, act)
  try {
    const { operands, unknown } = run.parseOptions([...argv])
    return argv.length > 0 && operands.length === 0 && unknown.length === 0
  } catch {
    return false
  }
}

/** Defines `p2p local` by name only until it is used, because it loads more than the other commands. */
async function localCommand({ argv }: CliHost, onExitCode: (code: number) => void): Promise<Command> {
  const group = 'Try it out:'
  if (!argv.includes('local')) {
    return new Command('local')
      .description('Run a coordinator and two workers on this machine, to try things out')
      .helpGroup(group)
  }
  const { localCommand: createLocal } = await import('./commands/local.ts')
  // It leaves its exit code with the process.
  return createLocal()
    .helpGroup(group)
    .hook('postAction', () => onExitCode(Number(process.exitCode ?? 0)))
}

/** Adds `p2p completions`. The library describes every command, so it is called last and only when needed. */
async function addCompletions(program: Command, { argv }: CliHost): Promise<void> {
  const group = 'This machine:'
  if (!argv.includes('completions') && !argv.includes('complete')) {
    program
      .command('completions <shell>')
      .description('Print a completion script for bash, zsh, fish or powershell')
      .helpGroup(group)
    return
  }
  const { default: addTo } = await import('@bomb.sh/tab/commander')
  addTo(program, { completionCommandName: 'completions' })
  program.commands.find((command) => command.name() === 'completions')?.helpGroup(group)
}

const EXAMPLES = `
Examples:
  p2p --config config/coordinator.yaml                      start a coordinator
  p2p token create                                          let a worker in (on the coordinator's machine)
  p2p --config config/worker.yaml --join P2P1-…             start that worker
  p2p login && p2p nodes                                    who is there
  p2p call system/get_system_info --node worker-1           call a service on a node
  p2p deploy ./shop --count 3                               run a service of your own on the nodes
  p2p doctor --config config/worker.yaml                    find out what is wrong

Exit codes: 0 done, 1 failed, 2 usage or configuration, 75 try again later,
77 not permitted, 78 damaged data.
`
