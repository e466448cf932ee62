import { existsSync, readFileSync } from 'node:fs'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { parse } from 'yaml'
import type { z } from 'zod'
import { tryOr } from '../../base/try-or.ts'
import { decodeLoosely } from '../../base/text/text-encoding.ts'
import { type CliError, usageError } from '../../base/errors.ts'
import { DataFile } from '../../config/index.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { EngineCommand, toolFailed } from '../images/engine-command.ts'
import { MAY_HAVE_EXTENSIONS } from './compose-extensions.ts'
import { unusedKey } from './compose-keys.ts'
import { PROJECT } from './compose-schema.ts'
import { missingFileAdvice, requireVariables, withDotEnv } from './pushed-variables.ts'

export type { ComposeService } from './compose-schema.ts'

export type ComposeProject = z.infer<typeof PROJECT> & {
  /** Why keys cannot be deployed. They are reported together with the problems that translating finds. */
  problems: string[]
  /** The places of keys that have no effect, by the advice about them. */
  ignored: Map<string, string[]>
  /** The same project as YAML, if it may have keys that start with `x-p2p-`. */
  yaml?: string
}

type Path = readonly PropertyKey[]
type Variables = Readonly<Record<string, string | null>>

/** What Compose prints even if the file does not say it. */
const IMPLIED = /^(ports\.mode="ingress"|\/networks\.ipam\.driver="default"|.*=(false|null|\{\}|\[\]))$/

/**
 * Reads Compose files with the user's Compose, which needs no engine. Later files are merged over earlier ones.
 * @throws {CliError} P2P_CLI_USAGE, P2P_CLI_TOOL_FAILED
 */
export async function readComposeFile(cli: CliContext, file: string, ...others: string[]): Promise<ComposeProject> {
  const paths = [file, ...others].map((each) => resolve(cli.workingDirectory, each))
  const missing = [file, ...others].find((each) => !existsSync(resolve(cli.workingDirectory, each)))
  if (missing !== undefined) throw usageError(`Compose file "${missing}" not found. Check the path`)
  const config = await composeConfig(cli, file)
  const files = paths.flatMap((path) => ['--file', path])
  const folder = dirname(paths[0] ?? '')
  const read = async (): Promise<ComposeProject> => {
    const project = parseComposeProject(await config(files), file)
    const texts = await Promise.all(paths.map((path) => readFile(path).then(decodeLoosely)))
    if (texts.some((text) => MAY_HAVE_EXTENSIONS.test(text))) project.yaml = await config(files, 'yaml')
    const sources = [project.secrets, project.configs].flatMap((section) => Object.values(section))
    const names = [...new Set(sources.flatMap((source) => source.environment ?? []))]
    const values = await resolveVariables(names, (path) => config(['--project-directory', folder, '--file', path]))
    for (const source of sources) source.content ??= values[source.environment ?? ''] ?? undefined
    return project
  }
  return cli.pushVariables ? withDotEnv(folder, cli.pushVariables, read) : read()
}

/** Returns the values that Compose gives to the variables of an env file, in which it expands `$NAME` and `$$`. @throws {CliError} */
export async function readDotEnv(cli: CliContext, file: string, names: readonly string[]): Promise<Variables> {
  // Compose would prefer a variable of the shell.
  const environment = Object.fromEntries(Object.entries(cli.environment).filter(([name]) => !names.includes(name)))
  const config = await composeConfig({ ...cli, environment }, file)
  return resolveVariables(names, (path) => config(['--env-file', resolve(cli.workingDirectory, file), '--file', path]))
}

/** Returns a function that runs `compose config`. @param file names the input in errors */
async function composeConfig(
  cli: CliContext,
  file: string,
): Promise<(options: readonly string[], format?: string) => Promise<string>> {
  const engine = await EngineCommand.find(cli, new AbortController().signal)
  const { pushVariables: pushed } = cli
  const env = { ...pushed?.values, ...cli.environment }
  const config = async (options: readonly string[], format = 'json'): Promise<string> => {
    const args = ['compose', ...options, 'config', '--format', format]
    const { isOk, output, reason, errors } = await engine.run(args, { env })
    // Compose cannot print the path of a `build.ssh` key as JSON.
    const needsYaml = !isOk && format === 'json' && reason.includes('SSHKey')
    if (!isOk && !needsYaml) {
      const found = await engine.composeProblem()
      if (found) throw toolFailed(`${found.cause}. ${found.fix}`)
      const advice = pushed && /env file .* not found/.test(reason) ? `. ${missingFileAdvice(pushed)}` : ''
      throw toolFailed(`Compose cannot read ${file}: ${reason}${advice}. Nothing was changed`)
    }
    // Compose warns here about variables that are not set.
    if (pushed) requireVariables(file, pushed, errors)
    if (format === 'json') cli.stderr.write(errors.replace(/^.*SSHKey.*\n?/m, ''))
    return needsYaml ? JSON.stringify(parse(await config(options, 'yaml'))) : output
  }
  return config
}

/** Returns the file and line of a key, or only its path if it comes from `include` or `extends`. Later files override earlier ones. */
export function placeInFiles(cli: CliContext, files: readonly string[], path: readonly string[]): string {
  const read = (file: string) => new DataFile(decodeLoosely(readFileSync(resolve(cli.workingDirectory, file))), file)
  // Compose has tags of its own, such as `!reset`.
  const placeIn = (file: string): string | undefined => tryOr(() => read(file).placeOf(path), undefined)
  return files.map(placeIn).findLast(Boolean) ?? path.join('.')
}

/** Compose prints only the name of a secret's variable. A service that inherits the variable makes it print the value, also from `.env`. */
async function resolveVariables(
  environment: readonly string[],
  config: (path: string) => Promise<string>,
): Promise<Variables> {
  if (environment.length === 0) return {}
  const directory = await mkdtemp(join(tmpdir(), 'p2p-compose-'))
  try {
    const path = join(directory, 'variables.json')
    await writeFile(path, JSON.stringify({ name: 'variables', services: { all: { image: 'none', environment } } }))
    return parseComposeProject(await config(path), path).services['all']?.environment ?? {}
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/** @throws {CliError} P2P_CLI_USAGE if the output is not a project at all */
export function parseComposeProject(json: string, file: string): ComposeProject {
  const written = normalise(JSON.parse(json)) as Record<
    PropertyKey,
    Record<PropertyKey, object | undefined> | undefined
  >
  const issues = PROJECT.safeParse(written).error?.issues ?? []
  const problems = issues.map(({ path, message }) => `${path.join('.')}: ${message}`)
  // The rest is still read, so that one run reports everything.
  for (const {
    path: [section = '', name = '', key = ''],
  } of issues)
    Reflect.deleteProperty(Object(written[section]?.[name]), key)
  const { data } = PROJECT.safeParse(written)
  if (!data) throw refusal(file, problems)
  const ignored = new Map<string, string[]>()
  for (const [path, value] of unusedValues(written, data)) {
    const key = tableKeyOf(path)
    // Compose sets `restart` itself for each link and shared network.
    const { links, network_mode: mode } = data.services[String(path[1])] ?? {}
    if (IMPLIED.test(`${key}=${JSON.stringify(value)}`) || (key === 'depends_on.restart' && (links ?? mode))) continue
    const { isRefused = true, advice = 'Check the Compose guide for the keys that this release knows' } =
      unusedKey(key) ?? {}
    const place = path.join('.')
    if (isRefused) problems.push(`${place}: not supported. ${advice}`)
    else ignored.set(advice, [...(ignored.get(advice) ?? []), place.replace(/^services\./, '')])
  }
  return { ...data, problems, ignored }
}

/** Finds the keys that the schema has dropped, so that none goes unreported. */
function* unusedValues(written: unknown, used: unknown, path: Path = []): Generator<[Path, unknown]> {
  if (typeof written !== 'object' || written === null || typeof used !== 'object' || used === null) return
  // The schema has turned a map into a list.
  if (Array.isArray(written) !== Array.isArray(used)) return
  for (const [key, value] of Object.entries(written)) {
    const inner = [...path, Array.isArray(written) ? Number(key) : key]
    if (Object.hasOwn(used, key)) yield* unusedValues(value, Reflect.get(used, key), inner)
    else yield [inner, value]
  }
}

/** Leaves names and positions out of a path: `services.web.networks.back.priority` becomes `networks.priority`. */
function tableKeyOf([section, , ...rest]: Path): string {
  if (section !== 'services') return [`/${String(section)}`, ...rest.filter((key) => typeof key === 'string')].join('.')
  const hasNames = rest[0] === 'networks' || rest[0] === 'depends_on'
  return rest.filter((key, index) => typeof key === 'string' && !(hasNames && index === 1)).join('.')
}

/** Removes extension keys, which Compose ignores too, and undoes its escaping of `$`. Names that the user chose may start with `x-`. */
function normalise(value: unknown, parent = ''): unknown {
  if (typeof value === 'string') return value.replaceAll('$$', '$')
  if (Array.isArray(value)) return value.map((item) => normalise(item))
  if (typeof value !== 'object' || value === null) return value
  const hasNames = /^(services|environment|args|labels|depends_on|networks|volumes|secrets|configs)$/.test(parent)
  const entries = Object.entries(value).filter(([key]) => hasNames || !key.startsWith('x-'))
  return Object.fromEntries(entries.map(([key, inner]) => [key, normalise(inner, hasNames ? '' : key)]))
}

export function refusal(file: string, problems: readonly string[]): CliError {
  const lines = [...new Set(problems)].map((problem) => `\n  ${plain(problem)}`)
  return usageError(`Cannot deploy ${plain(file)}, so nothing was changed:${lines.join('')}`)
}
