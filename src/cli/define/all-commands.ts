import type { Command } from 'commander'
import type { Act } from '../program.ts'
import { defineClusterCommands } from './cluster-commands.ts'
import { defineDeployCommands } from './deploy-commands.ts'
import { defineHostCommands } from './hosts.ts'
import { defineDevelopCommands } from './develop-commands.ts'
import { defineMachineCommands } from './machine-commands.ts'

/** Defines the commands, in the order of the help. A node does not load this file. */
export function defineCommands(program: Command, act: Act): void {
  defineClusterCommands(program, act)
  defineDeployCommands(program, act)
  defineHostCommands(program, act)
  defineDevelopCommands(program, act)
  defineMachineCommands(program, act)
}
