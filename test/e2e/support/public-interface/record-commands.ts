/*
 * Loaded before a release's `p2p`, with --import. When that exits, it writes the commands that the real parser has registered to the file in
 * P2P_TEST_COMMANDS_FILE. Reading them from --help instead would take a process for each command, and miss hidden flags.
 */
import { EventEmitter } from 'node:events'
import { writeFileSync } from 'node:fs'
import type { CommandUnknownOpts as Command } from '@commander-js/extra-typings'

export interface Parameter {
  /** A flag's spellings, or a positional argument's number. */
  names: string[]
  /** How many values it takes. */
  values: 'none' | 'optional' | 'one' | 'many'
  choices: readonly string[] | undefined
  isRequired: boolean
}

export interface CommandDescription {
  names: string[]
  parameters: Parameter[]
  commands: CommandDescription[]
}

function describe(command: Command): CommandDescription {
  const flags = command.options.map(
    (option): Parameter => ({
      names: [option.long, option.short].filter((name) => name !== undefined),
      values: option.variadic ? 'many' : option.required ? 'one' : option.optional ? 'optional' : 'none',
      choices: option.argChoices,
      isRequired: option.mandatory && option.defaultValue === undefined,
    }),
  )
  const positional = command.registeredArguments.map(
    (argument, index): Parameter => ({
      names: [`argument ${index + 1}`],
      values: argument.variadic ? 'many' : 'one',
      choices: argument.argChoices,
      isRequired: argument.required,
    }),
  )
  return {
    names: [command.name(), ...command.aliases()],
    parameters: [...flags, ...positional],
    commands: command.commands.map(describe),
  }
}

let root: Command | undefined

// Commander is bundled, so it cannot be imported. But the root command is an EventEmitter that listens for its --version flag.
EventEmitter.prototype.on = new Proxy(Reflect.get(EventEmitter.prototype, 'on'), {
  apply(on, emitter: Command, args: unknown[]) {
    if (args[0] === 'option:version') root ??= emitter
    return Reflect.apply(on, emitter, args) as unknown
  },
})

process.on('exit', () => {
  if (root) writeFileSync(process.env['P2P_TEST_COMMANDS_FILE'] as string, JSON.stringify(describe(root)))
})
