/*
 * Finds out where the values of a Compose project come from. Compose's output has only the results, and a Compose file has no section for a
 * variant. So a variant's own values are those that its deploy is given: its variables, and the files that are named after it.
 */
import { basename, dirname, resolve } from 'node:path'
import { parse } from 'yaml'
import { recordOf } from '../../base/json/parse-json.ts'
import type { CliContext } from '../../client/context.ts'
import { textOf, variablesIn } from './carried-files.ts'
import { type ProductionAccess, accessInCommand, accessInValue } from './production-access.ts'

type Variables = Readonly<Record<string, string>>

const FILES_MAX = 64
const VARIABLE = /\$\{(\w+)(?::?([-?])([^}]*))?\}|\$(\w+)/g

export interface EnvFile {
  /** As the Compose file has it, with its variables filled in. */
  path: string
  absolute: string
  variables: Variables
  isOwn: boolean
}

export interface ComposeOrigins {
  envFiles: EnvFile[]
  /** What `x-p2p-hosts` says without the variant's own variables and files. */
  productionHosts: string[]
  /** Whether a value, or the credential or address in it, was given to this variant. */
  isOwn(found: Pick<ProductionAccess, 'text' | 'part'>): boolean
  isOwnFile(absolute: string): boolean
  /** Whether a Compose file itself contains a value. */
  isLiteral(value: string): boolean
}

/**
 * @param files the Compose files, as the user named them
 * @param environment `preview`, or the name of an environment
 */
export async function composeOrigins(
  cli: CliContext,
  files: readonly string[],
  environment: string,
): Promise<ComposeOrigins> {
  const paths = files.map((file) => resolve(cli.workingDirectory, file))
  const folder = dirname(paths[0] ?? '')
  const dotEnv = await variablesIn(cli, resolve(folder, '.env'))
  // A shell that has loaded `.env` holds production's values.
  const given = Object.fromEntries(
    Object.entries(cli.pushVariables?.values ?? cli.environment).filter(
      (entry): entry is [string, string] =>
        entry[1] !== undefined && (cli.pushVariables !== undefined || entry[1] !== dotEnv[entry[0]]),
    ),
  )

  const hasOwnName = (path: string): boolean =>
    `.${basename(path)}.`.replaceAll(/[_-]/g, '.').includes(word(environment))
  const documents = await readDocuments(cli, paths, folder)
  const envFiles: EnvFile[] = []
  for (const { value, directory, path: file } of documents) {
    for (const written of envFilesIn(value)) {
      const path = interpolated(written, { ...dotEnv, ...given })
      const absolute = resolve(directory, path)
      const isOwn = hasOwnName(path) || hasOwnName(file) || path !== interpolated(written, dotEnv)
      envFiles.push({ path, absolute, isOwn, variables: await variablesIn(cli, absolute) })
    }
  }

  const valuesOf = (isOwn: boolean): string[] => [
    ...documents.flatMap(({ path, value }) => (hasOwnName(path) === isOwn ? scalarsIn(value) : [])),
    ...envFiles.flatMap((file) => (file.isOwn === isOwn ? Object.values(file.variables) : [])),
  ]
  const literal = partsOf(documents.flatMap(({ value }) => scalarsIn(value)))
  const ofProduction = partsOf([...valuesOf(false), ...Object.values(dotEnv)])
  // The shell has many variables that Compose does not use, and one of them may hold the same value as production's files.
  const ofVariables = partsOf(Object.values(given))
  const own = partsOf(valuesOf(true)).union(cli.pushVariables ? ofVariables : ofVariables.difference(ofProduction))

  const productionHosts = documents
    .flatMap(({ path, value }) => (hasOwnName(path) ? [] : Object.values(recordOf(recordOf(value)['services']))))
    .flatMap((service) => pathsIn(recordOf(service)['x-p2p-hosts']))
    .map((host) => interpolated(host, dotEnv))

  return {
    envFiles,
    productionHosts,
    isOwn: ({ text, part }) => own.has(text) || (part !== '' && own.has(part) && !ofProduction.has(text)),
    isOwnFile: (absolute) => hasOwnName(absolute) || own.values().some((value) => resolve(folder, value) === absolute),
    isLiteral: (value) => literal.has(value),
  }
}

function word(name: string): string {
  return `.${name.replaceAll(/[_-]/g, '.')}.`
}

/** Reads the files, and those that they include or extend. @returns also the directory from which the paths in each one start */
async function readDocuments(
  cli: CliContext,
  paths: readonly string[],
  folder: string,
): Promise<{ path: string; directory: string; value: unknown }[]> {
  const directories = new Map(paths.map((path) => [path, folder]))
  const documents = []
  for (const [path, directory] of directories) {
    const text = (await textOf(cli, path)) ?? ''
    const value: unknown = parse(text, { merge: true, logLevel: 'silent', maxAliasCount: -1 })
    documents.push({ path, directory, value })

    const { include = [], services } = recordOf(value)
    const extended = Object.values(recordOf(services)).map((service) => recordOf(recordOf(service)['extends'])['file'])
    for (const other of [...pathsIn(include), ...pathsIn(extended)].map((each) => resolve(directory, each)))
      if (!directories.has(other) && directories.size < FILES_MAX) directories.set(other, dirname(other))
  }
  return documents
}

function envFilesIn(document: unknown): string[] {
  const services = Object.values(recordOf(recordOf(document)['services']))
  return [...new Set(services.flatMap((service) => pathsIn(recordOf(service)['env_file'])))]
}

/** Compose accepts a path, a map with `path`, or a list of either. */
function pathsIn(value: unknown): string[] {
  const entries = [value].flat().flatMap((entry) => (typeof entry === 'string' ? entry : recordOf(entry)['path']))
  return entries.filter((path) => typeof path === 'string')
}

function interpolated(text: string, variables: Variables): string {
  return text.replace(VARIABLE, (_match, braced?: string, operator?: string, fallback = '', bare?: string) => {
    return variables[braced ?? bare ?? ''] || (operator === '-' ? (fallback as string) : '')
  })
}

/** Lists every text in a document, with the defaults of its variables, and the value of each `NAME=VALUE`. */
function scalarsIn(value: unknown): string[] {
  if (typeof value === 'object' && value !== null) return Object.values(value).flatMap(scalarsIn)

  const text = interpolated(String(value), {})
  return [text, text.replace(/^\w+=/, '')]
}

/** Returns the values, and the credentials and addresses in them. */
function partsOf(values: readonly string[]): Set<string> {
  const hosts = { isOwn: () => false, ofProduction: [] }
  const found = values.flatMap((value) => [...accessInValue('', value, hosts), ...accessInCommand(value, hosts)])
  return new Set([...values, ...found.map(({ text }) => text)])
}
