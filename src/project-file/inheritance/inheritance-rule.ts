/*
 * The one rule for every variant of a project: an environment, a preview, a rehearsal and `p2p dev`. A variant inherits nothing with which it could
 * act as production, unless its file names that setting as shared. See docs/adr/0111-what-leaves-production.md.
 */
import { didYouMean } from '../../base/text/did-you-mean.ts'
import type { ProductionAccess } from './production-access.ts'

/** Why a variant must not inherit a setting. Each text follows the word "which". */
const DANGERS = {
  credential: 'holds a credential',
  database: 'names a database outside the project',
  site: "holds a URL of one of production's hosts",
  envFile: "may hold production's credentials",
  secret: 'is a secret outside the environment',
  use: 'connects to a service outside the environment',
  folder: "gives access to production's files on the node",
  backup: "is production's backup destination",
} as const

export type Danger = keyof typeof DANGERS

/** One setting that a variant gets. It never contains the value, so that no message can print it. */
export interface Setting {
  /** The names under which it can be shared. Messages suggest the first. */
  names: readonly string[]
  /** Such as `DATABASE_URL of web`. */
  subject: string
  /** Undefined if the setting is harmless, or is the variant's own. */
  danger: Danger | undefined
  /** Returns its file and line. */
  place: () => string
  /** How the variant gets a value of its own, as a sentence without the full stop. */
  override: string
}

export interface Sharing {
  /** The variant as the subject of a sentence, such as `staging` or `a preview`. */
  variant: string
  names: readonly string[]
  /** The file, line and key of those names. */
  place: string
  /** Words what the user has to write to share these names, as in `add "shared: [A]" under environments.staging`. */
  lineFor(names: readonly string[]): string
}

export function dangerOf(found: readonly ProductionAccess[]): Danger | undefined {
  return found[0]?.kind
}

/** @returns a line for each reason to refuse the variant, with its place and its fix */
export function inheritanceProblems(settings: readonly Setting[], sharing: Sharing): string[] {
  const known = new Set(settings.flatMap(({ names }) => names))
  const unknown = sharing.names.filter((name) => !known.has(name)).map((name) => unknownProblem(name, known, sharing))

  const shared = sharing.names.filter((name) => known.has(name))
  const inherited = settings.flatMap(({ names, subject, danger, place, override }) => {
    if (danger === undefined || names.some((name) => shared.includes(name))) return []

    const share = sharing.lineFor([...shared, ...names.slice(0, 1)])
    return `${place()}: ${sharing.variant} would inherit ${subject}, which ${DANGERS[danger]}. ${override}. To share production's on purpose, ${share}`
  })
  return [...new Set([...unknown, ...inherited])]
}

function unknownProblem(name: string, known: ReadonlySet<string>, { variant, place }: Sharing): string {
  // The user may have written the value in place of the name.
  if (!/^[\w./-]+$/.test(name)) return `${place}: list only the names of variables, files or keys, without their values`

  const meant = didYouMean(name, known)
  const fix = meant === undefined ? 'Remove it from the list' : `Did you mean ${meant}?`
  return `${place}: ${variant} gets no variable, file or key named ${name}, so it cannot be shared. ${fix}`
}
