import type { BuildCommand } from '../../bundles/contract/build.ts'
import { has } from '../detect/project.ts'
import type { BuildSourceFiles } from './source-files.ts'

/** What `p2p.yaml` says about a service's commands and their variables. */
export interface CommandSettings {
  /** Shell commands that replace the detected ones; false for none. */
  install?: string | false | undefined
  command?: string | false | undefined
  /** The shell command that starts the service, if the file has one. */
  start?: string | undefined
  release?: string | undefined
  /** The names of the build's variables and secrets. */
  variables?: readonly string[]
  secrets?: readonly string[]
  /** The values of `build.env`. */
  env?: Readonly<Record<string, string | number | boolean>> | undefined
}

export interface BuildCommands {
  /** These run first and last, even if the user replaces the other commands. */
  setup?: BuildCommand[]
  finish?: BuildCommand[]
  /** The files that the commands need, which are added to the source. */
  files?: { path: string; text: string }[]
  install: BuildCommand[]
  build: BuildCommand[]
  /** What the installation leaves unused, as sentences without final full stops. */
  notes?: string[]
}

/** @returns undefined if the service does not use this toolchain */
export type Toolchain = (
  source: BuildSourceFiles,
  absolute: string,
  service?: CommandSettings,
) => BuildCommands | undefined

export function locked(line: string, folder: string, file: string, command: string): BuildCommand {
  return { line, folder, advice: `If ${file} is out of date, run "${command}" and commit it` }
}

/** Warns of each of these lock files that exists. @param used what the installation follows instead */
export function unusedLocks(folder: string, files: readonly string[], used: string): string[] {
  return files
    .filter((file) => file !== used && has(folder, file))
    .map(
      (file) =>
        `Warning: ${file} is not used, because the installation follows ${used}. Remove the one that is out of date`,
    )
}
