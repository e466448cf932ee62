/* The facts of a release's command line: its commands, flags and arguments, and the values that they accept. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { p2pRunner } from '../node-process.ts'
import type { Facts } from './facts.ts'
import type { CommandDescription, Parameter } from './record-commands.ts'

export async function addCommandFacts(facts: Facts, command: string, cwd: string): Promise<void> {
  const file = join(cwd, 'commands.json')
  const env = { NODE_OPTIONS: `--import=${import.meta.resolve('./record-commands.ts')}`, P2P_TEST_COMMANDS_FILE: file }
  const record = async (...names: string[]): Promise<CommandDescription> => {
    await p2pRunner({ cwd, command, env })('--version', ...names)
    return JSON.parse(readFileSync(file, 'utf8')) as CommandDescription
  }

  // A command is only defined in full if its name is among the arguments, which --version ignores.
  const { commands } = await record()
  const root = await record(...commands.flatMap(({ names }) => names))

  addCommand(facts, 'p2p', root)
}

function addCommand(facts: Facts, path: string, { parameters, commands }: CommandDescription): void {
  facts.offer('command', path)

  for (const parameter of parameters) addParameter(facts, path, parameter)
  for (const command of commands) for (const name of command.names) addCommand(facts, `${path} ${name}`, command)
}

function addParameter(facts: Facts, path: string, { names, values, choices, isRequired }: Parameter): void {
  if (isRequired) facts.require('flag', `${path} ${names[0]}`, path)

  for (const name of names.map((each) => `${path} ${each}`)) {
    if (values === 'none' || values === 'optional') facts.offer('flag', `${name} without a value`)
    if (values === 'many') facts.offer('flag', `${name} with several values`)
    if (values === 'none') continue

    const withAnyValue = `${name} with a value`
    if (choices) for (const choice of choices) facts.offer('flag', `${name} ${choice}`, [withAnyValue])
    else facts.offer('flag', withAnyValue)
  }
}
