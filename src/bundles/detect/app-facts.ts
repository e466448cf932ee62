import { join } from 'node:path'
import { satisfies } from 'semver'
import { PINNED_NODE } from '../../base/pinned-node.ts'
import { readPackageJson } from '../archive/installed-packages.ts'
import { wantedNode } from '../build/runtimes.ts'
import { findSource } from '../build/source-files.ts'
import { appVariables, type AppVariables } from './app-variables.ts'
import { databaseDrivers } from './database-drivers.ts'
import { dependencyNames } from './dependencies.ts'
import { type Framework, frameworkOf } from './frameworks.ts'
import { migrationOf } from './migrations.ts'
import { startScriptName } from './node-apps.ts'
import { expandScript, procfileOf } from './procfile.ts'
import { has, names, shellScripts } from './project.ts'
import { type Runtime, runtimesOf } from './runtime-pins.ts'

/** What an app's source says about its needs, whichever command starts it and whether or not it is a container. */
export interface AppFacts {
  framework: Framework | undefined
  runtimes: Runtime[]
  dependencies: string[]
  drivers: ReturnType<typeof databaseDrivers>
  variables: AppVariables
  migration: ReturnType<typeof migrationOf>
  scripts: Readonly<Record<string, string>>
  /** The text of what starts it as a program. */
  startup: string
  /** Set if it uses Node.js and accepts every future version. */
  followsNewestNode: boolean
}

/** @param folder an absolute path */
export async function appFacts(folder: string): Promise<AppFacts> {
  const framework = frameworkOf(folder)
  const { scripts = {} } = readPackageJson(folder)
  const start = expandScript(folder, procfileOf(folder).get('web') ?? scripts[startScriptName(folder) ?? ''] ?? '')
  const { range = '*' } = wantedNode([folder, (await findSource(folder)).root]) ?? {}
  return {
    framework,
    runtimes: runtimesOf(folder),
    dependencies: dependencyNames(folder),
    drivers: databaseDrivers(folder),
    variables: await appVariables(folder),
    migration: framework?.migration === undefined ? migrationOf(folder) : { command: framework.migration },
    scripts,
    startup: [start, ...shellScripts(folder, start.split(/\s+/))].join('\n'),
    followsNewestNode:
      has(folder, 'package.json') && [PINNED_NODE.version, '999.0.0'].every((version) => satisfies(version, range)),
  }
}

/** Lists the subfolders whose names and package lists suggest a separate part of the application. */
export function partsBelow(folder: string): string[] {
  const named = names(folder, '.').filter((name) => /^(back-?end|front-?end|server|client|api|worker)$/.test(name))
  return [...named, ...names(folder, 'apps').map((name) => `apps/${name}`)].filter(
    (path) => runtimesOf(join(folder, path)).length > 0,
  )
}
