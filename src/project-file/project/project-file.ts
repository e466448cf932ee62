import { isDeepStrictEqual } from 'node:util'
import type { z } from 'zod'
import { isProductionName } from '../../base/services/environments.ts'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import { type CliError, messageOf, usageError } from '../../base/errors.ts'
import { isRecord } from '../../base/json/parse-json.ts'
import { DataFile } from '../../config/index.ts'
import { manifestIssueText } from '../../service/index.ts'
import { PROJECT_FILE, type ProjectFile, SERVICE, type ServiceKeys, SHARED_KEY } from './service-keys.ts'

type Path = readonly string[]
type Mapping = Record<string, unknown>

/** A valid `p2p.yaml`, with an environment applied. */
export interface ParsedFile extends ProjectFile {
  /** Returns `file:line:column` of a key, or of its nearest parent that the file has. */
  placeOf(path: Path): string
  /** The environment that was applied. */
  environment: string | undefined
  /** The names of the settings that this environment shares with production. */
  shared: readonly string[]
  /** Whether an environment was applied and takes this key from the rest of the file, also if a YAML alias copies it from there. */
  inherits(path: Path): boolean
  /** The keys of the services that the environment removes. */
  removed: readonly string[]
  /** The names of its environments. */
  environments: readonly string[]
  /** The file without an environment, and with each of them. */
  variants: readonly ProjectFile[]
}

/** Other spellings of a service's keys, in lower case without "_" and "-". */
const MEANT: Readonly<Record<string, string>> = {
  replicas: 'count',
  environment: 'env',
  dependson: 'after',
  schedule: 'cron',
  domains: 'hosts',
  healthcheck: 'health',
  cmd: 'command',
}

/**
 * Parses `p2p.yaml`.
 * @param environment merged over the file: maps by key, and everything else replaced. `null` removes a key
 * @param beneath another environment of the file, which is merged first
 * @throws {CliError} P2P_CLI_USAGE with one line for each problem
 */
export function parseProjectFile(text: string, file: string, environment?: string, beneath?: string): ParsedFile {
  let data: DataFile
  try {
    data = new DataFile(text, file)
  } catch (error) {
    throw fileError([messageOf(error)])
  }
  if (!isRecord(data.value))
    throw fileError([`${file}:1:1: expected "name" and "services"; create a file with p2p init --from .`])
  const { environments = {}, ...base } = asWritten(data, data.value, []) as Mapping
  const at = (path: Path): string => data.nearestPlace(path)
  if (!isRecord(environments)) throw fileError([`${at(['environments'])}: environments: must be a map of names`])
  if (environment !== undefined && !Object.hasOwn(environments, environment)) {
    const known = Object.keys(environments)
    const meant = didYouMean(environment, known)
    const fix = meant
      ? `Did you mean ${meant}?`
      : `Add it under "environments"${known.length > 0 ? `, which has ${known.join(', ')}` : ''}`
    throw fileError([`${at(['environments'])}: there is no environment ${environment}. ${fix}`])
  }
  const overridesOf = (name: string | undefined): unknown =>
    name === undefined ? {} : withoutShared(environments[name] ?? {})
  const variant = (name: string | undefined, own = overridesOf(name)) => {
    const prefix = name === undefined ? [] : ['environments', name]
    const placeOf = (path: Path): string =>
      data.placeOf([...prefix, ...path]) ??
      (beneath === undefined ? undefined : data.placeOf(['environments', beneath, ...path])) ??
      data.placeOf(path) ??
      (path.length > 0 ? placeOf(path.slice(0, -1)) : at(path))
    if (!isRecord(own))
      return { value: base, placeOf, problems: [`${placeOf([])}: ${prefix.join('.')}: must be a map`] }
    const renamed = name !== undefined && typeof base['name'] === 'string' && { name: `${base['name']}-${name}` }
    const value = merged({ ...base, ...renamed }, own)
    const issues = PROJECT_FILE.safeParse(value).error?.issues ?? []
    const problems = issues
      .flatMap((issue) => issueLines(issue, value))
      .map(([path, line]) => `${placeOf(path)}: ${line}`)
    return { value, placeOf, problems }
  }
  // Every environment is checked, so that a mistake does not wait for the next deploy to production.
  const variants = [undefined, ...Object.keys(environments)].map((name) => variant(name))
  const problems = [
    ...variants.flatMap((each) => each.problems),
    ...Object.entries(environments).flatMap(([name, own]) => sharedProblems(data, name, own)),
    ...(environment === undefined ? [] : ignoredOverrides(data, environment)),
  ]
  if (problems.length > 0) throw fileError([...new Set(problems)])
  const own = stacked(overridesOf(beneath) as Mapping, overridesOf(environment) as Mapping)
  const { value, placeOf, problems: ofBoth } = variant(environment, own)
  if (ofBoth.length > 0) throw fileError(ofBoth)
  const project = withSharedVariables(value as ProjectFile, own as Overrides)
  const origins = [undefined, beneath].map((name) =>
    withSharedVariables(variant(name).value as ProjectFile, overridesOf(name) as Overrides),
  )
  const isOwn = (path: Path): boolean => {
    const override = valueAt(overridesOf(environment), path)
    if (override === undefined) return isProjectVariable(project, path) && isOwn(path.slice(2))

    const isCopied = origins.some((origin) => isDeepStrictEqual(valueAt(origin, path), override))
    return !isCopied || data.isWrittenAt(['environments', environment ?? '', ...path])
  }
  return {
    ...project,
    placeOf,
    environment,
    shared: [valueAt(environments, [environment ?? '', 'shared']) ?? []].flat() as string[],
    environments: Object.keys(environments),
    variants: variants.map((each) => each.value as ProjectFile),
    inherits: (path) => environment !== undefined && !isOwn(path),
    removed: Object.keys(base['services'] as Mapping).filter((key) => !Object.hasOwn(project.services, key)),
  }
}

function valueAt(value: unknown, path: Path): unknown {
  return path.reduce((inner, key) => (isRecord(inner) && Object.hasOwn(inner, key) ? inner[key] : undefined), value)
}

/** Whether a path names a service's variable that the top-level `env` can set. */
function isProjectVariable({ services }: ProjectFile, [section, key = '', map, name]: Path): boolean {
  const { database, bucket } = services[key] ?? {}
  return section === 'services' && map === 'env' && name !== undefined && (database ?? bucket) === undefined
}

/** `shared` describes an environment, and overrides nothing. */
function withoutShared(environment: unknown): unknown {
  if (!isRecord(environment)) return environment

  const { shared: _shared, ...overrides } = environment
  return overrides
}

function sharedProblems(data: DataFile, name: string, environment: unknown): string[] {
  const shared = valueAt(environment, ['shared'])
  if (shared === undefined) return []

  const place = `${data.nearestPlace(['environments', name, 'shared'])}: environments.${name}.shared`
  if (isProductionName(name)) return [`${place}: ${name} is production, and gets all of the file. Remove this key`]
  return SHARED_KEY.safeParse(shared).success ? [] : [`${place}: must be a list of names, such as [DATABASE_URL]`]
}

/** YAML copies a shared block into the services before an environment is applied, so overriding the block itself would change nothing. */
function ignoredOverrides(data: DataFile, environment: string): string[] {
  const file = data.value as Mapping
  const own = (file['environments'] as Mapping)[environment]
  const pathOf = (key: string): Path => ['environments', environment, key]
  return Object.keys(isRecord(own) ? own : {})
    .filter((key) => key.startsWith('x-') && Object.hasOwn(file, key) && !data.isAliased(pathOf(key)))
    .map(
      (key) =>
        `${data.nearestPlace(pathOf(key))}: ${pathOf(key).join('.')}: an environment cannot override a shared block, so the services would keep its original values. Put variables under environments.${environment}.env, and other keys under environments.${environment}.services`,
    )
}

/** The variables that an environment sets or removes. */
interface Overrides {
  env?: Mapping | null
  services?: Record<string, { env?: Mapping | null } | undefined>
}

/**
 * Gives each service, except a database or a bucket, the variables of the whole project. From lowest to highest precedence: the project, the service, the environment, and the
 * environment's service.
 */
function withSharedVariables(project: ProjectFile, overrides: Overrides): ProjectFile {
  if (!project.env) return project
  const services = Object.entries(project.services).map(([key, service]) => {
    if ((service.database ?? service.bucket) !== undefined) return [key, service] as const
    const shared = Object.entries(project.env ?? {}).filter(([name]) => !Object.hasOwn(service.secrets ?? {}, name))
    const layers = [service.env, overrides.env, overrides.services?.[key]?.env]
    const env = layers.reduce<Mapping>((all, layer) => merged(all, layer ?? {}), Object.fromEntries(shared))
    return [key, { ...service, env }] as const
  })
  return { ...project, services: Object.fromEntries(services) as ProjectFile['services'] }
}

export function nameInCluster(project: string, key: string, { name }: Pick<ServiceKeys, 'name'>): string {
  return name ?? `${project}-${key}`
}

export function fileError(lines: readonly string[]): CliError {
  return usageError(lines.join('\n'))
}

/** Drops `x-` keys, accepts `timeZone` for `time-zone`, and takes variables and labels as they are written: `False` does not become `false`. */
function asWritten(data: DataFile, value: unknown, path: Path): unknown {
  const own = path[0] === 'environments' ? path.slice(2) : path
  const isInService = own[0] === 'services'
  const isShared = own.length === 2 && own[0] === 'env'
  const isInBuildEnv = isInService && own[2] === 'build' && own[3] === 'env'
  if (
    isShared ||
    (isInBuildEnv && own.length === 5) ||
    (isInService && own.length === 4 && ['env', 'label', 'labels'].includes(own[2] ?? ''))
  ) {
    return typeof value === 'number' || typeof value === 'boolean' ? (data.sourceOf(path) ?? String(value)) : value
  }
  if (!isRecord(value) || (own.length > 3 && !isInBuildEnv)) return value
  const isService = isInService && own.length === 2
  const hasKeys = isService || (own.length === 0 && path.length !== 1)
  const entries = Object.entries(value).filter(([key]) => !(hasKeys && key.startsWith('x-')))
  const spelled = (key: string): string => {
    const flag = key === 'labels' ? 'label' : key.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)
    return isService && Object.hasOwn(SERVICE.shape, flag) && !Object.hasOwn(value, flag) ? flag : key
  }
  return Object.fromEntries(entries.map(([key, inner]) => [spelled(key), asWritten(data, inner, [...path, key])]))
}

/** Combines two environments into one. It keeps their nulls, and what the lower one removes stays removed unless it is replaced by a plain value. */
function stacked(lower: Mapping, upper: Mapping): Mapping {
  const entries = Object.entries(upper).map(([key, after]) => {
    const before = Object.hasOwn(lower, key) ? lower[key] : undefined
    if (!isRecord(after)) return [key, after]
    return [key, before === null ? null : stacked(isRecord(before) ? before : {}, after)]
  })
  return { ...lower, ...Object.fromEntries(entries) }
}

function merged(base: Mapping, over: Mapping): Mapping {
  const keys = [...new Set([...Object.keys(base), ...Object.keys(over)])].filter((key) => over[key] !== null)
  return Object.fromEntries(
    keys.map((key) => {
      if (!Object.hasOwn(over, key)) return [key, base[key]]
      const before = base[key]
      const after = over[key]
      return [key, isRecord(after) ? merged(isRecord(before) ? before : {}, after) : after]
    }),
  )
}

function issueLines(issue: z.core.$ZodIssue, file: Mapping): [Path, string][] {
  const path = issue.path.map(String)
  const isOwn = path.length === 0 || (path.length === 2 && path[0] === 'services')
  if (issue.code === 'unrecognized_keys' && isOwn) {
    const known = Object.keys(path.length === 0 ? { ...PROJECT_FILE.shape, environments: 0 } : SERVICE.shape)
    return issue.keys.map((key) => {
      const word = key.toLowerCase().replaceAll(/[_-]/g, '')
      const meant = (path.length > 0 && Object.hasOwn(MEANT, word) ? MEANT[word] : undefined) ?? didYouMean(key, known)
      const fix =
        key === 'volumes'
          ? 'list volumes in the services that use them'
          : key === 'shared'
            ? 'write it directly under an environment, as environments.staging.shared'
            : meant
              ? `did you mean ${meant}?`
              : `known keys: ${known.join(', ')}`
      return [[...path, key], `${[...path, key].join('.')}: unknown key; ${fix}`]
    })
  }
  // Of the alternatives, the one with the right type has the useful complaint.
  const inner =
    issue.code === 'invalid_union'
      ? issue.errors
          .flat()
          .find((each) => !['invalid_type', 'invalid_value'].includes(each.code) || each.path.length > 0)
      : undefined
  if (inner) return issueLines({ ...inner, path: [...issue.path, ...inner.path] }, file)
  if (path[0] === 'env' && issue.code === 'invalid_union')
    return [[path, `${path.join('.')}: ${wrongFormText(['', '', ...path])}`]]
  if (path[0] !== 'services' || path.length < 3) return [[path, manifestIssueText(issue, file)]]
  const service = (file['services'] as Mapping)[path[1] as string]
  const place = issue.code === 'unrecognized_keys' ? [...path, ...issue.keys.slice(0, 1)] : path
  const own = issue.code === 'invalid_union' ? { ...issue, message: wrongFormText(path) } : issue
  return [[place, `services.${path[1]}.${manifestIssueText({ ...own, path: issue.path.slice(2) }, service)}`]]
}

function wrongFormText([, , key, inner]: Path): string {
  if (key === 'secrets') return "must be a secret's name, or { generate: true }"
  if (key === 'count') return 'must be a whole number, or "every"'
  if (inner !== undefined && (key === 'env' || key === 'label'))
    return 'must be text: put a value that starts with { or [ in quotes, and write "" for an empty one'
  return ['hosts', 'grant', 'after', 'volumes', 'env-file'].includes(key ?? '')
    ? 'must be a list of strings'
    : 'has an invalid value; see docs/reference/project-file.md'
}
