import { errorLines } from '../../base/services/error-lines.ts'
import { isMethodsTarget, parseUse } from '../../base/services/uses.ts'
import { isBuildTimeName, isPublicName, secretReference } from '../../base/text/variables.ts'
import { ARGUMENT_CHARACTERS_MAX } from '../../bundles/contract/build.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import type { Manifest } from '../../service/index.ts'
import { type Build, BUILD_LACKS } from '../contract/build.ts'
import type { DeployRequest } from '../../deploy/contract/deployment.ts'

/** It never resolves, and explains itself in a driver's error. */
export const STAND_IN_HOST = 'no-database-during-build.invalid'
const NAMES_SHOWN_MAX = 32
/** A validator lists the missing variables after its message. */
const CLOSING_LINES = 60

/** Why a build lacks a variable, and the fix. */
const LACKING = {
  secret: ', because secrets are withheld from builds. List what it needs in "build.secrets"',
  publicSecret:
    ', because secrets are withheld from builds. If every visitor may see the value, use a plain variable instead',
  withheld: ', which only the running app has. Add what its pages need to "build.env"',
  late: ', which only the running app has. Read it when the app runs, or give the build a value in "build.env"',
  unset: ', which the code reads but nothing sets, so pages get "undefined". Set a variable of that name',
}

export interface BuildVariables {
  env: Record<string, string>
  /** The service's variables and secrets that the build does not get. */
  withheld: string[]
}

/**
 * Chooses the variables of a build. The values of placeholders exist only where the service runs, but many builds load code that insists on a
 * database URL without connecting, so they get a stand-in.
 * @param manifest that of the source, which has the variables with secrets in them
 */
export function buildVariables(
  own: Pick<DeployRequest, 'env' | 'secrets' | 'uses' | 'projectVariables'>,
  manifest: Manifest,
  build: Pick<Build, 'env' | 'secrets' | 'image' | 'variables' | 'reads'>,
  isDatabase: (service: string) => boolean,
): BuildVariables {
  const withStandIns = (value: string): string =>
    value
      .replaceAll(/\{secret:[\w-]+\.(user|password)(\|url|\|key-id)?\}/g, 'none')
      .replaceAll(/\{uses:([\w-]+)(?:\.(host|port))?\}/g, (match, name: string, part: string | undefined) => {
        const target = own.uses?.[name]
        if (typeof target !== 'string') return match
        if (!isMethodsTarget(target) && !isDatabase(parseUse(target).service)) return match
        return part === 'host' ? STAND_IN_HOST : part === 'port' ? '1' : `${STAND_IN_HOST}:1`
      })
  const env = new Map(Object.entries(build.env ?? {}))
  const isMissing = (name: string): boolean => !env.has(name) && !Object.hasOwn(build.secrets ?? {}, name)
  const withheld = secretNamesOf(own).filter((name) => /^\w+$/.test(name) && isMissing(name))
  for (const [name, written] of Object.entries({ ...manifest.env, ...own.env })) {
    if (written === null || !isMissing(name)) continue
    if (written === secretReference(name) && withheld.includes(name)) continue
    const value = withStandIns(written)
    // The folder's own manifest describes only the running program.
    const isForProgram =
      !Object.hasOwn(own.env ?? {}, name) && (value === written || escapePlaceholders(value) !== value)
    // Of images, only one with a generated Dockerfile has `reads`, and it takes every variable.
    const isDeclared = build.reads !== undefined || build.variables?.includes(name)
    const isUnwanted = build.image && (!isDeclared || value.length > ARGUMENT_CHARACTERS_MAX)
    if (isUnwanted || isForProgram || /\{(uses|volume):/.test(value)) withheld.push(name)
    else env.set(name, value)
  }
  return {
    env: Object.fromEntries([...env].sort(([a], [b]) => (a < b ? -1 : 1))),
    withheld,
  }
}

/** A service's own variable takes the place of a secret of the project. */
export function secretNamesOf(own: Pick<DeployRequest, 'env' | 'secrets' | 'projectVariables'>): string[] {
  const inherited = Object.keys(own.projectVariables?.secrets ?? {})
  return [...Object.keys(own.secrets ?? {}), ...inherited.filter((name) => typeof own.env?.[name] !== 'string')]
}

/** Warns of variables that a build reads but does not get. Such a build often succeeds, and its pages are broken. */
export function missingVariableWarnings(
  own: Pick<DeployRequest, 'env' | 'secrets' | 'projectVariables'>,
  build: Pick<Build, 'secrets' | 'image' | 'variables' | 'expects'>,
  { env, withheld }: BuildVariables,
): string[] {
  const given = { ...env, ...build.secrets, ...build.image?.args }
  const secrets = secretNamesOf(own)
  const { expects = [], variables: declared = [] } = build

  const wanted = withheld.filter((name) => isBuildTimeName(name) || declared.includes(name))
  const missing = [...expects, ...wanted].filter((name) => !Object.hasOwn(given, name))

  const adviceFor = (name: string): string | undefined => {
    if (secrets.includes(name)) return isPublicName(name) ? LACKING.publicSecret : LACKING.secret
    // The system and the build's tools set many other variables.
    if (!isPublicName(name)) return expects.includes(name) && withheld.includes(name) ? LACKING.late : undefined
    return withheld.includes(name) ? LACKING.withheld : LACKING.unset
  }
  return [...Map.groupBy(missing, adviceFor)].flatMap(([advice, names]) =>
    advice === undefined ? [] : `${BUILD_LACKS} ${listOf(names)}${advice}`,
  )
}

/** Returns advice if a build's error is about a variable that it did not get, or about a database's stand-in. */
export function variableAdvice(reason: string, log: readonly string[], withheld: readonly string[]): string[] {
  // The output of commands that succeeded is no evidence.
  const output = log.slice(log.findLastIndex((line) => /^(?:\S*\$|#\d+ \[.*?\] RUN|Step \S+ : RUN) /.test(line)) + 1)
  const errors = errorLines(output).join('\n')
  const closing = output.slice(-CLOSING_LINES).join('\n')
  if (!reason.includes('exited with code') || /SyntaxError|Parse error|error TS\d|Type error/.test(errors)) return []
  if (`${errors}\n${closing}`.includes(STAND_IN_HOST)) {
    const fix = /prerender|collect page data|getStatic/i.test(output.join('\n'))
      ? `Render that page on request. In Next.js, add: export const dynamic = 'force-dynamic'`
      : /migrat|db[ :]push/i.test(`${reason}\n${closing}`)
        ? 'Run migrations in "release"'
        : 'Connect only when the app runs'
    return [`A build cannot reach a database. ${fix}`]
  }
  const words = new Set(
    (/environment variables|validation error|ZodError/i.test(errors) ? closing + errors : errors).split(/\W+/),
  )
  const named = withheld.filter((name) => words.has(name) || (name.includes('_') && words.has(name.toLowerCase())))
  if (named.length === 0) return []
  return [`The build did not get ${listOf(named)}. Add what it needs to "build.env" or "build.secrets"`]
}

function listOf(names: readonly string[]): string {
  const all = [...new Set(names)].sort()
  return all.slice(0, NAMES_SHOWN_MAX).join(', ') + (all.length > NAMES_SHOWN_MAX ? ' and others' : '')
}
