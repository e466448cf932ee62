import { type Command, InvalidArgumentError, Option, type OptionValues } from '@commander-js/extra-typings'
import { DEPLOYED_SERVICE } from '../base/services/bounds.ts'
import type { CliContext } from './context.ts'
import { OUTPUT_FORMATS } from './terminal/show.ts'

/**
 * Wraps a handler as a Commander action. The handler receives the context, arguments and flags, and returns an exit code (undefined counts as
 * 0).
 */
export type ActionWrapper = <Words extends unknown[]>(
  handler: (cli: CliContext, ...words: Words) => Promise<number | void>,
) => NoInfer<(...words: [...Words, unknown]) => Promise<void>>

/** The flags that a command definition or an {@link optionSet} declares. */
export type FlagsOf<Define extends (command: Command) => { opts(): unknown }> = ReturnType<ReturnType<Define>['opts']>

/** A function that adds options to a command and extends the command's type with them. */
export interface OptionSet<Added extends OptionValues> {
  <Args extends unknown[], Flags extends OptionValues>(command: Command<Args, Flags>): Command<Args, Flags & Added>
  /** This overload must come last, because {@link FlagsOf} infers the flags from the last signature. */
  (command: Command): Command<[], Added>
}

/** Defines options that several commands share. */
export function optionSet<Added extends OptionValues>(add: (command: Command) => Command<[], Added>): OptionSet<Added> {
  return add as OptionSet<Added>
}

/** Returns a Commander parser for an integer in a range. */
export function wholeNumber(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text)
    if (/^\d+$/.test(text) && value >= min && value <= max) return value
    throw new InvalidArgumentError(`Expected an integer from ${min} to ${max}.`)
  }
}

const UNIT_BYTES: Readonly<Record<string, number>> = {
  '': 1,
  K: 1e3,
  M: 1e6,
  G: 1e9,
  KI: 2 ** 10,
  MI: 2 ** 20,
  GI: 2 ** 30,
}

/** Parses a size such as 100MB, 1 GiB or 500k into bytes. */
export function byteCount(text: string): number {
  const [, digits, unit = ''] = /^(\d{1,12})\s?([kmg]i?)?b?$/i.exec(text.trim()) ?? []
  if (digits !== undefined) return Number(digits) * (UNIT_BYTES[unit.toUpperCase()] as number)
  throw new InvalidArgumentError('Expected a size such as 100MB or 1GiB.')
}

/** Returns an integer option whose help text includes its range. */
export function countOption<Usage extends string>(flags: Usage, description: string, min: number, max: number) {
  return new Option(flags, `${description} (${min} to ${max})`).argParser(wholeNumber(min, max))
}

/** Returns an option whose value is the number of an open file descriptor. */
export function descriptorOption<Usage extends string>(flags: Usage, description: string) {
  return new Option(flags, description).argParser(wholeNumber(0, 1_023))
}

/** Parses a number of CPU cores, such as 0.5 or 2. */
export function coreCount(text: string): number {
  if (/^\d{1,4}(\.\d{1,3})?$/.test(text) && Number(text) <= DEPLOYED_SERVICE.cpusMax) return Number(text)
  throw new InvalidArgumentError(`Expected a number of cores such as 0.5 or 2, up to ${DEPLOYED_SERVICE.cpusMax}.`)
}

/** Parses an instance count, or `every` for one instance per node. */
export function instanceCount(text: string): number | 'every' {
  if (text === 'every') return 'every'
  if (/^\d{1,5}$/.test(text) && Number(text) <= DEPLOYED_SERVICE.countMax) return Number(text)
  throw new InvalidArgumentError(`Expected an integer from 0 to ${DEPLOYED_SERVICE.countMax}, or "every".`)
}

/** Returns a parser that collects a repeatable option limited to `words`. @throws {InvalidArgumentError} */
export function collectChoice<Word extends string>(words: readonly Word[]): (text: string, before?: Word[]) => Word[] {
  return (text, before = []) => {
    const word = words.find((one) => one === text.toLowerCase())
    if (word === undefined) throw new InvalidArgumentError(`Expected one of: ${words.join(', ')}.`)
    return [...before, word]
  }
}

/** Returns a case-insensitive parser for one of `words`. Also accepts a unique prefix of at least three letters. */
export function upperCaseWord<Word extends string>(words: readonly Word[]): (text: string) => Word {
  return (text) => {
    const upper = text.toUpperCase()
    const prefixMatches = upper.length < 3 ? [] : words.filter((word) => word.startsWith(upper))
    const found = words.find((word) => word === upper) ?? (prefixMatches.length === 1 ? prefixMatches[0] : undefined)
    if (found !== undefined) return found
    throw new InvalidArgumentError(`Expected one of: ${words.join(', ')}.`)
  }
}

/** Parses a trace ID as printed in errors and log lines. */
export function traceId(text: string): string {
  if (/^[\da-f]{32}$/i.test(text)) return text.toLowerCase()
  throw new InvalidArgumentError('Expected a trace ID of 32 hex digits, as shown in errors and log lines.')
}

/** Collects the values of a repeatable option. */
export function collect(text: string, earlier: string[] | undefined): string[] {
  return [...(earlier ?? []), text]
}

/** Collects the values of a repeatable option that also has a `--no-` form. The `--no-` form sets the value to false. */
export function collectList(text: string, earlier: string[] | false | undefined): string[] {
  return collect(text, earlier || [])
}

/** Returns an `--inspect [port]` option that works like the Node.js option of the same name. */
export function inspectOption(description: string) {
  return new Option('--inspect [port]', description).argParser(wholeNumber(1, 65_535))
}

/** Adds `--output`, for commands that read data. */
export const withOutput = optionSet((command) =>
  command.addOption(new Option('-o, --output <format>', 'output format').choices(OUTPUT_FORMATS).default('table')),
)

/** Adds the options that select the node to connect to. */
export const withConnection = optionSet((command) =>
  command
    .option('--url <url>', 'node to connect to, as https://HOST:PORT (env: P2P_URL)')
    .option('--profile <name>', 'login profile to use, created with "p2p login --profile"'),
)

/** The options of a command that asks the cluster and prints the result. */
export const withReport = optionSet((command) => withOutput(withConnection(command)))

/** Adds a subcommand that connects to the cluster. */
export function subcommand<Usage extends string>(parent: Command, usage: Usage, description: string) {
  return withConnection(parent.command(usage).description(description))
}

/** Adds the options that unlock the vault. */
export const withUnlock = optionSet((command) =>
  command
    .option('--password <password>', 'vault password (visible in the process list)')
    .addOption(descriptorOption('--password-fd <descriptor>', 'read the password from this open file descriptor'))
    .option('--manual-password', 'prompt for the vault password')
    .option('--use-plot-auth', 'unlock the vault with the key file; this is the default'),
)

/** Adds the options of commands that start a change and wait for it. */
export const INTENDED_HELP = 'never undo this change automatically, even if it fails its trial'

export const withChange = optionSet((command) => withReport(command).option('--detach', 'do not wait for completion'))
