import { posix } from 'node:path'
import type { NodeAbilities } from '../../base/cluster/node-abilities.ts'
import { defaultHost } from '../../base/net/default-host.ts'
import type { DatabaseKind, DatabaseVersions } from '../../base/services/databases.ts'
import { nearServiceName } from '../../base/services/service-name.ts'
import { isPublicName, looksLikeSecret, VARIABLE_NAME } from '../../base/text/variables.ts'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import { volumeName } from '../../builds/packing/image-defaults.ts'
import type { Remedy, VariableQuestion } from '../../pushes/contract/setup.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import { usualDatabaseKey } from '../project/database-keys.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import type { ComposeEvidence } from './compose-evidence.ts'
import { s3Variables } from '../project/s3-variables.ts'

/** An address that stops working when the app leaves another platform. */
export const OLD_ADDRESS = /\.(fly\.dev|flycast|internal|onrender\.com|herokuapp\.com|railway\.app)(?![\w-]|\.\w)/i
/** A value that its author expects to be replaced. */
export const PLACEHOLDER =
  /\b(change|replace|fill)[ _-]?(me|this|it|in)|(^|\/\/)your[ _-]|\bexample\.(com|org)\b|^(<[\w -]+>|x{3,}|todo)$/i

/** A service of a first p2p.yaml. */
export interface Draft {
  key: string
  keys: Omit<ServiceKeys, 'volumes'> & { volumes?: string[] | undefined }
  /** Set if it serves HTTP requests, with the hosts that it has elsewhere. */
  hosts?: string[] | undefined
  /** The paths that it serves on the hosts of frontends. It then has no host of its own, unless `keepsHost` is set. */
  mounts?: { site: Draft; path: string }[]
  keepsHost?: boolean
  /** Set if only other services should reach it. Its `hosts` are then written as a comment. */
  isInternal?: boolean
  /** Set if it is a frontend, and the project also has a server. A static one only delivers files to browsers. */
  frontend?: 'static' | 'rendered' | undefined
  /** Set if it is built from this file of its folder. */
  dockerfile?: string | undefined
  /** Set if that file builds from the project's root. `keys.path` stays the app's folder until p2p.yaml is written. */
  rootDockerfile?: string | undefined
  /** Set if its commands run in this subfolder of its `path`. */
  directory?: string | undefined
  /** Set if nothing says whether it serves HTTP requests, or how it starts. */
  isUnrecognised?: boolean | undefined
  isSite?: boolean | undefined
  /** Set if its build probably writes a static site. */
  buildsSite?: boolean | undefined
  /** Its framework, or what else is known about it. */
  title?: string
  /** The variables that were skipped for an `OLD_ADDRESS`. */
  oldAddresses?: string[]
  /** Why it should not have a second instance. */
  singleReason?: string | undefined
  /** What its build has to run after the script "build". */
  buildSteps?: string[] | undefined
  comment?: string | undefined
  countComment?: string
}

interface ProposedBucket {
  key: string
  /** Set if browsers have to reach it. */
  host?: string
}

/** Uploads that the app links to, and that only the user can declare public. */
interface PrivateUploads {
  draft: Draft
  /** The value of the key that makes them public. */
  serve: Record<string, string>
  /** The warning that an answer ends. */
  warning: string
}

interface QuestionDetails {
  why: string
  isSecret?: boolean | undefined
  suggestion?: string | undefined
}

/** A first p2p.yaml in the making. Its sentences have no final full stops. */
export class Proposal {
  readonly folder: string
  readonly name: string
  /** The cluster's default domain. */
  readonly domain: string | undefined
  readonly drafts: Draft[] = []
  /** The value of `database`, by the key of its service. */
  readonly databases = new Map<string, string>()
  bucket: ProposedBucket | undefined
  /** The versions that the cluster can run, for an app that names none. */
  readonly databaseVersions: DatabaseVersions = {}
  /** Undefined if no cluster was asked. */
  nodes: NodeAbilities | undefined
  compose: ComposeEvidence | undefined
  readonly guesses = new Set<string>()
  /** What only some apps need. Like the guesses, these appear only in the file's comments. */
  readonly checks = new Set<string>()
  /** What is printed below the services, although it may need no action. */
  readonly summary = new Set<string>()
  /** The secrets that the user has to set for a build. */
  readonly buildSecrets = new Set<string>()
  /** What the user has to do first, or else the app fails, loses data or exposes a key. */
  readonly warnings = new Set<string>()
  /** What is known about fixing a warning, by its text. */
  readonly remedies = new Map<string, Remedy>()
  /** The variables whose values only the user knows, by name. */
  readonly questions = new Map<string, VariableQuestion>()
  readonly privateUploads: PrivateUploads[] = []
  /** The folders whose version of Node.js is to be written down, each with the package that needs an earlier one. */
  readonly unpinned = new Map<string, AppFacts['datedPackage']>()

  constructor(folder: string, name: string, domain?: string) {
    this.domain = domain
    this.folder = folder
    this.name = name
  }

  add(name: string, keys: Draft['keys'], facts: Omit<Draft, 'key' | 'keys'> = {}): Draft {
    const draft = { ...facts, key: this.#freeKey(name), keys }
    this.drafts.push(draft)
    return draft
  }

  /** Adds a sentence from detection. */
  addNote(note: string): void {
    if (note.startsWith('Warning: ')) this.warnings.add(note.replace('Warning: ', ''))
    else this.guesses.add(note)
  }

  /** Adds a warning that is fatal, or that an edit of the file ends. The text names the fix too, for a terminal. */
  warn(text: string, remedy: Remedy): void {
    this.warnings.add(text)
    this.remedies.set(text, remedy)
  }

  /** Lists the warnings that a service cannot start without the key `command`. */
  commandWarnings({ key }: Draft): string[] {
    return [...this.warnings].filter((text) => {
      const { until, isFatal } = this.remedies.get(text) ?? {}
      return isFatal && until?.service === key && until.path[0] === 'command'
    })
  }

  setCommand(draft: Draft, command: string): void {
    draft.keys.command = command
    for (const text of this.commandWarnings(draft)) this.warnings.delete(text)
  }

  /**
   * Asks for a variable that a service seems to need. The question is dropped if a later step sets the variable.
   * @param details `why` is a clause that follows "because". By default, the name decides whether it is a secret
   */
  ask({ key }: Draft, variable: string, details: QuestionDetails): void {
    const asked = this.questions.get(variable)
    if (asked) {
      this.questions.set(variable, { ...asked, services: [...new Set([...asked.services, key])] })
      return
    }

    const { why, suggestion, isSecret = looksLikeSecret(variable, suggestion || 'value') } = details
    const question = { variable, services: [key], why, isSecret }
    this.questions.set(variable, suggestion && !isSecret ? { ...question, suggestion } : question)
  }

  /** @returns its key */
  addDatabase(
    name: string,
    kind: DatabaseKind,
    version: string | number | undefined = this.databaseVersions[kind],
  ): string {
    const key = this.#freeKey(name)
    this.databases.set(key, version === undefined ? usualDatabaseKey(kind) : `${kind}:${version}`)
    return key
  }

  /** All the apps of a project share one bucket. */
  addBucket(): ProposedBucket {
    this.bucket ??= { key: this.#freeKey('files') }
    return this.bucket
  }

  /** Takes over a variable from another platform. One without a value, or with a credential, becomes a secret that the user sets. */
  importVariable(draft: Draft, name: string, value: string | undefined): void {
    if (isSet(draft, name) || draft.oldAddresses?.includes(name)) return
    if (!VARIABLE_NAME.test(name) || /^P2P_/i.test(name))
      this.warnings.add(`the variable ${name} was skipped, because its name is invalid or reserved`)
    else if (name === 'PORT' || name === 'HOST') this.guesses.add(`Skipped the variable ${name}, which the node sets`)
    else if (value === undefined && isPublicName(name)) {
      // A build would not get it as a secret.
      this.ask(draft, name, { why: 'it had one on the previous platform' })
    } else if (value === undefined || looksLikeSecret(name, value)) {
      draft.keys.secrets = { ...draft.keys.secrets, [name]: name }
      this.askForSecret(draft, name)
    } else if (OLD_ADDRESS.test(value)) draft.oldAddresses = [...(draft.oldAddresses ?? []), name]
    else {
      addVariables(draft, { [name]: escapePlaceholders(value) })
      if (PLACEHOLDER.test(value))
        this.warn(`the value of ${name} looks like a placeholder. Replace it`, untilSet(draft, 'env', name))
    }
  }

  /** Asks for the value of a secret that the file lists. */
  askForSecret(draft: Draft, name: string): void {
    this.ask(draft, name, { why: 'it had one on the previous platform' })
    const { services, why } = this.questions.get(name) as VariableQuestion
    this.questions.set(name, { variable: name, services, why, isSecret: true, isListed: true })
  }

  generate(draft: Draft, variable: string, length?: number): void {
    if (isSet(draft, variable)) return
    draft.keys.secrets = { ...draft.keys.secrets, [variable]: { generate: true, length } }
    this.guesses.add(`The first deploy generates ${variable}. If the app already has data, set its own key instead`)
  }

  /** Returns a service's host in the default domain, or else its first host elsewhere, or an example. */
  hostOf(draft: Draft): string {
    const { key, keys, hosts, mounts = [] } = draft
    if (mounts[0] && !hasOwnHost(draft)) return this.hostOf(mounts[0].site)

    if (this.domain !== undefined)
      return key === 'web' || this.drafts.filter(hasOwnHost).length === 1
        ? defaultHost(this.domain, this.name)
        : defaultHost(this.domain, this.name, key)
    const isOnly = key === 'web' && keys.path === '.'
    return hosts?.[0] ?? `${(isOnly ? this.name : key).toLowerCase().replaceAll('_', '-')}.example`
  }

  /** Returns the value of a service's key `hosts`. */
  routesOf(draft: Draft): string[] {
    const { hosts = [], mounts = [] } = draft
    const mounted = mounts.map(({ site, path }) => this.hostOf(site) + path)
    if (!hasOwnHost(draft)) return mounted

    const own = this.domain === undefined && hosts.length > 0 ? hosts : [this.hostOf(draft)]
    return [...own, ...mounted]
  }

  #freeKey(name: string): string {
    const key = nearServiceName(name) ?? 'app'
    for (let number = 1; ; number++) {
      const each = number === 1 ? key : `${key}-${number}`
      if (!this.databases.has(each) && !this.drafts.some((draft) => draft.key === each)) return each
    }
  }
}

/** The remedy of a warning that one edit of the service fixes. @param label the text of its button */
export function fixWith(
  { key }: Draft,
  label: string,
  edit: { path: string[] } & ({ set: string } | { add: string }),
): Remedy {
  return { fix: { label, edits: [{ service: key, ...edit }] } }
}

/** The remedy of a warning that ends once the user has set or changed a key of the service. */
export function untilSet({ key }: Draft, ...path: string[]): Remedy {
  return { until: { service: key, path } }
}

function hasOwnHost({ hosts, mounts, keepsHost = false }: Draft): boolean {
  return hosts !== undefined && (mounts === undefined || keepsHost || hosts.length > 0)
}

export function isSet({ keys }: Draft, variable: string): boolean {
  return Object.hasOwn({ ...s3Variables(keys), ...keys.env, ...keys.secrets }, variable)
}

/** What the project says is added before what is guessed, so the first value stays. */
export function addVariables(draft: Draft, variables: Readonly<Record<string, string>>): void {
  for (const [name, value] of Object.entries(variables))
    if (!isSet(draft, name)) draft.keys.env = { ...draft.keys.env, [name]: value }
}

/** Adds settings to the build of a program, unless it has them already. */
export function addToBuild({ keys, dockerfile }: Draft, settings: Extract<ServiceKeys['build'], object>): void {
  if (!keys.build || dockerfile !== undefined) return
  const own = typeof keys.build === 'object' ? keys.build : {}
  keys.build = { ...settings, ...own, ...(settings.env && { env: { ...settings.env, ...own.env } }) }
}

export function isContainer({ dockerfile, keys }: Draft): boolean {
  return (dockerfile ?? keys.image) !== undefined
}

/**
 * Mounts a volume at a folder of the app, unless one is there.
 * @param directory the app's folder in its own image
 * @returns the entry of `volumes`
 */
export function addVolume({ keys }: Draft, name: string, path: string, directory = ''): string {
  const isTaken = keys.volumes?.some((each) => each.split(':')[0] === name)
  const volume = `${keys.path === '.' && !isTaken ? name : volumeName(`${isTaken ? path : keys.path}-${name}`)}:${posix.join(directory, path)}`
  keys.volumes = [...new Set([...(keys.volumes ?? []), volume])]
  return volume
}
