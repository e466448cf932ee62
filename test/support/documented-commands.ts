import { CommanderError, type CommandUnknownOpts as Command } from '@commander-js/extra-typings'
import type { CliContext } from '../../src/client/context.ts'
import { createProgram } from '../../src/cli/program.ts'
import { runProgram } from '../../src/cli/run-cli.ts'
import { codeIn } from './markdown-code.ts'

export interface DocumentedCommand {
  /** The words after `p2p`, as a shell would pass them. */
  words: string[]
  /** Running text may name a command or a flag without its required values. A code block may not. */
  isMention: boolean
}

/** What may precede a command. `p2p` can also be the name of a user or a service. */
const PREFIX =
  /^(?:(?:\$|-|run:|if|then|do|!|time|exec|sudo|-u \w+|--preserve-env\S*|\w+=\S*|npx|ssh \S+|(?:\S*\/)?node) )*$/
const PROGRAM = /^(?:\S*bin\/)?p2p(?:\.cjs)?$/
const SUBSTITUTION = /\$\(([^()]*)\)/g
/** A comment, a redirection, an operator, or a word with its quotes. Two spaces begin a description. */
const TOKEN =
  /(?<comment>#.*)|(?<redirection>\d?[<>]+&? ?\S+)|(?<operator>[;|&()]| {2,}(?![ -]))|(?:'[^']*'|"(?:\\.|[^"\\])*"|[^\s;|&()<>])+/g
/** Stands for a value of the reader's choice: NAME, $NAME, <name> or an ellipsis. */
const PLACEHOLDER = /^[A-Z][A-Z_-]*$|[$…]/

/** Returns every `p2p` command in the code blocks and inline code of a page. */
export function commandsIn(markdown: string): DocumentedCommand[] {
  return codeIn(markdown).flatMap(({ text, isInline }) =>
    text
      .replaceAll(/ *\\\n\s*/g, ' ')
      .split('\n')
      .flatMap(commandsOfLine)
      .map((words) => ({ words, isMention: isInline })),
  )
}

function commandsOfLine(line: string): string[][] {
  const inner = [...line.matchAll(SUBSTITUTION)].flatMap(([, text = '']) => commandsOfLine(text))
  const outer = line
    .replaceAll(SUBSTITUTION, '$VALUE')
    .replaceAll(/<[a-z.-]+>/g, 'VALUE')
    .replaceAll(/(?<= )\[([^\]]*)\]/g, (_, optional: string) => (/^[-A-Z]/.test(optional) ? optional : ''))
  const commands: string[][] = [[]]
  for (const { 0: token, groups = {} } of outer.matchAll(TOKEN)) {
    if (groups['operator']) commands.push([])
    else if (!groups['comment'] && !groups['redirection'])
      commands.at(-1)?.push(token.replaceAll(/'([^']*)'|"((?:\\.|[^"\\])*)"/g, '$1$2'))
  }
  const own = commands.flatMap((words) => {
    const at = words.findIndex((word, i) => PROGRAM.test(word) && PREFIX.test([...words.slice(0, i), ''].join(' ')))
    return at < 0 || at === words.length - 1 ? [] : [words.slice(at + 1)]
  })
  return [...inner, ...own]
}

/** Parses a command as the CLI does, without running it. @returns the CLI's complaint, if any */
export async function commandProblem({ words, isMention }: DocumentedCommand): Promise<string | undefined> {
  // The completion library prints its script itself, so it would run.
  if (words[0] === 'completions') return undefined
  if (PLACEHOLDER.test(words[0] ?? '')) return undefined
  const isShortened = words.at(-1) === '…'
  const argv = isShortened ? words.slice(0, -1) : words
  const discard = { write: () => {} }
  const cli = { argv, load: (part) => part(), output: discard, stderr: discard } as Partial<CliContext> as CliContext
  const program = await createProgram(cli, () => async () => {})
  relax(program, isMention || isShortened)
  try {
    await runProgram(program, cli)
    return undefined
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error
    if (error.exitCode === 0) return undefined
    if (!isMention && !isShortened) return error.code === 'commander.help' ? 'missing subcommand' : error.message
    if (error.code === 'commander.optionMissingArgument')
      return commandProblem({ words: [...argv, 'VALUE'], isMention })
    return error.code === 'commander.help' ? undefined : error.message
  }
}

/** Lets a placeholder pass as any value, and an incomplete command omit what is required. */
function relax(command: Command, isIncomplete: boolean): void {
  for (const input of [...command.options, ...command.registeredArguments]) {
    const { parseArg } = input
    if (parseArg)
      input.parseArg = (text, before) => (PLACEHOLDER.test(text) ? before : parseArg.call(input, text, before)) as never
  }
  if (isIncomplete) {
    for (const option of command.options) option.mandatory = false
    for (const argument of command.registeredArguments) argument.required = false
  }
  for (const child of command.commands) relax(child, isIncomplete)
}
