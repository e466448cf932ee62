/*
 * A model of a project, which shares no code with the product. The project has a web app, a worker and a database.
 * Version N of the code needs schema N or later, and its release command sets the schema to exactly N, as tools that
 * synchronise a schema do. Running it over a later schema would therefore drop tables.
 */
import type { RevisionKind } from '../../../src/deploy/contract/project.ts'

/** The web app answers with an error if any of its settings starts with this. */
export const BAD = 'bad'

/** What a commit and its project file specify. */
export interface Version {
  code: number
  /** The key of the web app. */
  name: 'web' | 'app'
  /** A variable in the file. */
  setting: string
}

export interface Project {
  web: Version
  workerCode: number
  variable: string
  secret: string
  /** A variable that was set for the web app alone. */
  override: string
  /** Hosts that were routed to the web app outside the file. */
  addedHosts: string[]
  schema: number
}

/** Every kind of revision is a kind of change, so a new one does not compile until it has a rule here. */
export type ChangeKind = RevisionKind | 'push' | 'proposal' | 'rename' | 'service rollback' | 'host' | 'restore'

/** Each kind reads only the fields that concern it. */
export interface Change {
  kind: ChangeKind
  version: Version
  value: string
  /** That of the backup to restore. */
  schema: number
}

type Rule = (project: Project, change: Change) => Partial<Project>

const applyFile: Rule = (_, { version }) => ({ web: version, workerCode: version.code, override: '' })
const deployCode: Rule = (project, change) => ({ ...applyFile(project, change), schema: change.version.code })
const addMissingSchema: Rule = ({ schema, web }) => ({ schema: Math.max(schema, web.code) })

/** What each kind of change replaces. It keeps everything else. */
const RULES: Record<ChangeKind, Rule> = {
  deploy: deployCode,
  push: deployCode,
  proposal: deployCode,
  rename: deployCode,
  file: applyFile,
  rollback: applyFile,
  'service rollback': (_, { version, value }) => ({ web: version, override: value }),
  variables: (_, { value }) => ({ variable: value }),
  secrets: (_, { value }) => ({ secret: value }),
  service: (_, { value }) => ({ override: value }),
  host: ({ addedHosts }, { value }) => ({ addedHosts: [...addedHosts, `${value}.example`] }),
  restore: (_, { schema }) => ({ schema }),
  update: addMissingSchema,
  release: addMissingSchema,
}

export const CHANGE_KINDS = Object.keys(RULES) as ChangeKind[]

export function works({ web, variable, secret, override, schema }: Project): boolean {
  return schema >= web.code && ![web.setting, variable, secret, override].some((value) => value.startsWith(BAD))
}

/** Returns the project as it would be if nothing checked the change. */
export function intended(project: Project, change: Change): Project {
  return { ...project, ...RULES[change.kind](project, change) }
}

/** Returns the project after a change that nobody cancels. */
export function predict(project: Project, change: Change): { next: Project; isAccepted: boolean } {
  const next = intended(project, change)
  // A migration is never undone, and the worker has no page that could refuse its new version.
  const refused = { ...project, schema: next.schema, workerCode: next.workerCode }

  // Restoring is how a user gets back lost data, so it goes ahead even if the code then needs a migration.
  const breaksSite = change.kind !== 'restore' && works(refused) && !works(next)
  return breaksSite ? { next: refused, isAccepted: false } : { next, isAccepted: true }
}

/** What one service is, as far as taking a change back can do harm. */
export interface Exposure {
  /** The newest format of its data that its code understands. */
  understands: number
  /** The format that its data has. */
  format: number
  /** The places that it writes to. It confirms writes for as long as it runs. */
  stores: string[]
  /** The values of its secrets, and its permissions. */
  access: string[]
  copies: number
}

/** The rule for everything that the cluster does by itself: this list must be empty. */
export function harmsOf(before: Exposure, after: Exposure): string[] {
  const hidden = before.stores.filter((store) => !after.stores.includes(store))
  const restored = after.access.filter((access) => !before.access.includes(access))
  const isOlder = after.understands < before.understands && after.understands < after.format
  return [
    ...hidden.map((store) => `hides the writes to ${store}`),
    ...restored.map((access) => `restores ${access}`),
    ...(isOlder ? [`runs code for format ${after.understands} on format ${after.format}`] : []),
    ...(after.copies < before.copies ? ['removes a copy'] : []),
  ]
}

/** Returns sequences in which each of the kinds directly follows each, itself included. */
export function sequencesOf<Kind>(kinds: readonly Kind[], length: number, pick: (count: number) => number): Kind[][] {
  const unused = new Map(kinds.map((kind) => [kind, [...kinds]]))
  const sequences: Kind[][] = []
  for (;;) {
    const open = kinds.filter((kind) => unused.get(kind)?.length)
    if (open.length === 0) return sequences

    const sequence = [open[pick(open.length)]!]
    while (sequence.length < length) {
      const successors = unused.get(sequence.at(-1)!)!
      const [next] = successors.length > 0 ? successors.splice(pick(successors.length), 1) : []
      sequence.push(next ?? open[pick(open.length)]!)
    }
    sequences.push(sequence)
  }
}
