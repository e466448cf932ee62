/* Adds pnpm, Yarn or Bun to a build's output, so that start and release commands have it on any node, also offline. */
import {
  copyFileSync,
  cpSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { basename, delimiter, dirname, join, relative } from 'node:path'
import { RUNTIME_PROGRAMS } from '../../service/index.ts'
import { has } from '../detect/project.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { isNativeFile, TOOLS_FOLDER } from './layers.ts'

/** The packages that hold a whole package manager. Corepack and version managers only forward to one. */
const COMPLETE_PACKAGES = ['pnpm', 'yarn', '@yarnpkg/cli-dist', 'bun']

/**
 * Before it runs a script, pnpm may download another version of itself. From version 11, it also deletes and installs
 * node_modules again if the project has moved, as every build's output has.
 */
const PNPM_SETTINGS = [
  'npm_config_manage_package_manager_versions=false',
  'npm_config_verify_deps_before_run=false',
  'pnpm_config_pm_on_fail=ignore',
  'pnpm_config_verify_deps_before_run=false',
]

/** `native` runs only on this kind of machine. `unavailable` means that the build had none that can be copied. */
type KeptManager = 'script' | 'native' | 'unavailable'

/**
 * Copies the build's package manager into its output, and puts a command for it in the service's PATH.
 * @param home the build's home folder
 * @param root the top of the output. The services of a workspace have their duplicates there, and so share its layers
 */
export function keepPackageManager(manager: string, folder: string, home: string, root = folder): KeptManager {
  const program = findProgram(manager, home)
  if (program === undefined) return 'unavailable'

  const isNative = isNativeFile(program)
  const isComplete = isNative
    ? basename(program).startsWith(manager)
    : COMPLETE_PACKAGES.includes(readPackageJson(packageOf(program)).name ?? '')
  if (!isComplete) return 'unavailable'

  // Services that share a build pack the same folder, and an app that starts with Bun has it already.
  const programs = join(folder, RUNTIME_PROGRAMS)
  if (!has(programs, manager)) {
    const target = join(root, TOOLS_FOLDER, manager)
    const duplicate = isNative ? copyProgram(program, target) : copyPackage(program, target)
    writeCommand(join(programs, manager), `"\${0%/*}/${relative(programs, duplicate)}"`)
  }

  if (manager === 'bun') writeCommand(join(programs, 'bunx'), 'bun x')
  return isNative ? 'native' : 'script'
}

/** Searches in the same order as the build did. @returns a real path */
function findProgram(name: string, home: string): string | undefined {
  const folders = [join(home, '.local/bin'), ...(process.env['PATH'] ?? '').split(delimiter)]
  const found = folders.find((folder) => has(folder, name))
  return found && realpathSync(join(found, name))
}

function copyProgram(program: string, target: string): string {
  mkdirSync(dirname(target), { recursive: true })
  copyFileSync(program, target)
  return target
}

/** Copies the package that a script belongs to. @returns the script's path in the duplicate */
function copyPackage(script: string, target: string): string {
  const source = packageOf(script)
  try {
    linkFolder(source, target)
  } catch {
    // A package manager that is installed on the node may be on another mount.
    rmSync(target, { recursive: true, force: true })
    cpSync(source, target, { recursive: true, verbatimSymlinks: true })
  }
  return join(target, relative(source, script))
}

/** With hard links, the files are the same in each build, and need not be compressed again. */
function linkFolder(source: string, target: string): void {
  mkdirSync(target, { recursive: true })
  for (const entry of readdirSync(source, { withFileTypes: true })) {
    const from = join(source, entry.name)
    const to = join(target, entry.name)
    if (entry.isDirectory()) linkFolder(from, to)
    else if (entry.isSymbolicLink()) symlinkSync(readlinkSync(from), to)
    else linkSync(from, to)
  }
}

/** A package has its commands in `bin`, or beside its package.json. */
function packageOf(script: string): string {
  const folder = dirname(script)
  return has(folder, 'package.json') ? folder : dirname(folder)
}

function writeCommand(path: string, command: string): void {
  const settings = basename(path) === 'pnpm' ? PNPM_SETTINGS : []
  const lines = ['#!/bin/sh', ...settings.map((setting) => `export ${setting}`), `exec ${command} "$@"`]

  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, `${lines.join('\n')}\n`, { mode: 0o755 })
}
