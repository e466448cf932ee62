import { CommanderError, type CommandUnknownOpts } from '@commander-js/extra-typings'
import { codeOf, messageOf, P2PError } from '../base/errors.ts'
import { explainSystemError } from '../base/system/system-errors.ts'
import type { CliContext } from '../client/context.ts'
import type { ActionWrapper } from '../client/options.ts'
import { styler } from '../client/terminal/style.ts'
import { createProgram } from './program.ts'

const USAGE = 2
/** Environment variable that makes the command print the stack of an unexpected error. */
const STACK_VARIABLE = 'P2P_STACK'

/**
 * Runs one command line, writing its output and errors to the context's streams.
 * @returns 0 on success, 1 on failure, 2 for a usage or configuration error, or the error's exit code from ERROR_CODES
 */
export async function runCli(cli: CliContext): Promise<number> {
  let exitCode = 0
  const act: ActionWrapper =
    (handler) =>
    async (...words) => {
      // Commander passes the command object as an extra last argument, so drop it.
      const parsed = words.slice(0, -1) as typeof handler extends (cli: CliContext, ...words: infer Words) => unknown
        ? Words
        : never
      exitCode = (await handler(cli, ...parsed)) ?? 0
    }
  try {
    await runProgram(await createProgram(cli, act), cli)
    return exitCode
  } catch (error) {
    // Commander reports exit code 0 after showing the help or version on request, and 1 for a missing command or any usage error.
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : USAGE
    return report(cli, explainSystemError(error, cli.workingDirectory))
  }
}

/** Parses the context's arguments and calls the action of their command. @throws {CommanderError} after a usage error or the help */
export async function runProgram(program: CommandUnknownOpts, cli: CliContext): Promise<void> {
  redirectOutput(program, cli)
  refuseOppositeOptions(program)
  refuseMisplacedOptions(program)
  await refuseUnknownCommand(program, cli.argv)
  await program.parseAsync(cli.argv, { from: 'user' })
}

/** Prints an error. @returns the exit code */
function report(cli: CliContext, error: unknown): number {
  const style = styler(cli.stderr, cli.environment)
  const code = codeOf(error)
  // These errors start each line with file:line:column, which editors and terminals turn into a link.
  const isListOfPlaces = code === 'P2P_CONFIG_INVALID' || code === 'P2P_CONFIG_UNKNOWN_KEY'
  cli.stderr.write(`${isListOfPlaces ? '' : `${style('red', 'error:')} `}${messageOf(error)}\n`)
  if (error instanceof P2PError) {
    if (code !== 'P2P_CLI_USAGE' && code !== 'P2P_CLI_CANCELLED')
      cli.stderr.write(`${style('dim', `(${error.code})`)}\n`)
    return error.facts.exit ?? 1
  }
  // An unexpected error means a bug or a failing disk. The stack only helps developers, so it is opt-in.
  if (cli.environment[STACK_VARIABLE] === undefined)
    cli.stderr.write(`Unexpected error. Rerun with ${STACK_VARIABLE}=1 to get a stack trace for a bug report\n`)
  else if (error instanceof Error && error.stack) cli.stderr.write(`${error.stack}\n`)
  return 1
}

/** Makes Commander write to the context's streams, and throw instead of exiting. */
function redirectOutput(command: CommandUnknownOpts, cli: CliContext): void {
  command.exitOverride().configureOutput({
    writeOut: (text) => void cli.output.write(text),
    writeErr: (text) => void cli.stderr.write(text),
    getOutHelpWidth: () => cli.output.columns || 100,
    getErrHelpWidth: () => cli.stderr.columns || 100,
    getOutHasColors: () => false,
    getErrHasColors: () => false,
  })
  const path = pathOf(command)
  command.showHelpAfterError(`Run "${path} --help" for usage.`)
  for (const child of command.commands) redirectOutput(child, cli)
}

/** Rejects pairs such as `--allow X --no-allow`. Commander stores both under one name, so it would silently use the last. */
function refuseOppositeOptions(command: CommandUnknownOpts): void {
  for (const negative of command.options.filter(({ negate }) => negate)) {
    const pair = command.options.filter((option) => option.attributeName() === negative.attributeName())
    const provided = new Set<unknown>()
    for (const option of pair) {
      command.on(`option:${option.name()}`, () => {
        if (provided.add(option).size > 1)
          command.error(`error: ${pair.map(({ long }) => long).join(' and ')} cannot be used together`)
      })
    }
  }
  command.commands.forEach(refuseOppositeOptions)
}

function pathOf(command: CommandUnknownOpts): string {
  return command.parent ? `${pathOf(command.parent)} ${command.name()}` : command.name()
}

/**
 * Reports an unknown command by name. Without this check, Commander would complain about the option or argument that follows the unknown
 * command.
 */
async function refuseUnknownCommand(program: CommandUnknownOpts, argv: readonly string[]): Promise<void> {
  let current = program
  for (const [i, word] of argv.entries()) {
    if (word.startsWith('-')) return refuseOptionsBeforeDefault(current, argv.slice(i))
    if (word === 'help' || current.commands.length === 0) return
    const next = current.commands.find((command) => command.name() === word)
    if (!next && current.registeredArguments.length > 0) return
    if (!next) {
      const { didYouMean } = await import('../base/text/did-you-mean.ts')
      const suggestion = didYouMean(
        word,
        current.commands.map((command) => command.name()),
      )
      current.error(
        `error: unknown command '${word}'${suggestion === undefined ? '' : `\n(Did you mean ${suggestion}?)`}`,
      )
    }
    current = next as CommandUnknownOpts
  }
}

/** Rejects `p2p alerts --url U ack ID`. A group without options hands such a line to its default subcommand, which sees only extra arguments. */
function refuseOptionsBeforeDefault(group: CommandUnknownOpts, words: readonly string[]): void {
  if (!group.parent || group.options.length > 0) return
  const options = group.commands.flatMap((command) => command.options)
  const takesValue = (word = ''): boolean =>
    options.some(({ long, short, required }) => required && (word === long || word === short))
  const name = words.find((word, i) => !word.startsWith('-') && !takesValue(words[i - 1]))
  const child = group.commands.find((command) => command.name() === name)
  if (child && words[0] !== '--help' && words[0] !== '-h') refuseBefore(child, words[0]?.replace(/=.*/s, '') ?? '')
}

function refuseBefore(child: CommandUnknownOpts, names: string): void {
  child.error(`error: ${names} cannot come before "${child.name()}"; put options after "${pathOf(child)}"`)
}

/**
 * Rejects options placed before a command or subcommand, as in `p2p --config a.yaml nodes` or `p2p tasks --profile staging drop`. Commander
 * gives them to the parent, so the subcommand would run without them, perhaps on another cluster.
 */
function refuseMisplacedOptions(parent: CommandUnknownOpts): void {
  parent.hook('preSubcommand', (_parent, child) => {
    const provided = parent.options.filter((option) => parent.getOptionValueSource(option.attributeName()) === 'cli')
    if (provided.length > 0) refuseBefore(child, provided.map((option) => option.long).join(', '))
  })
  parent.commands.forEach(refuseMisplacedOptions)
}
