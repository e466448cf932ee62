import type { Command } from '@commander-js/extra-typings'
import { subcommand } from '../../../client/options.ts'

/** Adds a subcommand whose first argument names a database. */
export const databaseCommand = (parent: Command, name: string, description: string) =>
  subcommand(parent, name, description).argument('<name>', 'a database, or a project that has one')
