import type { BuildCommand } from '../../bundles/contract/build.ts'
import { has } from '../detect/project.ts'
import type { BuildSourceFiles } from './source-files.ts'

export interface BuildCommands {
  install: BuildCommand[]
  build: BuildCommand[]
  /** What the installation leaves unused, as sentences without final full stops. */
  notes?: string[]
}

/** @returns undefined if the service does not use this toolchain */
export type Toolchain = (source: BuildSourceFiles, absolute: string) => BuildCommands | undefined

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
