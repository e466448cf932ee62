import { posix } from 'node:path'
import type { DatabaseKind } from '../../base/services/databases.ts'
import { nearServiceName } from '../../base/services/service-name.ts'
import { looksLikeSecret, VARIABLE_NAME } from '../../base/text/variables.ts'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import { volumeName } from '../../builds/packing/image-defaults.ts'
import { escapePlaceholders } from '../../service/index.ts'
import { usualDatabaseKey } from '../project/database-keys.ts'
import type { ServiceKeys } from '../project/service-keys.ts'

/** A service of a first p2p.yaml. */
export interface Draft {
  key: string
  keys: Omit<ServiceKeys, 'volumes'> & { volumes?: string[] | undefined }
  /** Set if it serves HTTP requests, with the hosts that it has elsewhere. */
  hosts?: string[] | undefined
  /** Set if it is built from this file of its folder. */
  dockerfile?: string | undefined
  isSite?: boolean | undefined
  /** Why it should not have a second instance. */
  singleReason?: string | undefined
  /** What its build has to run after the script "build". */
  buildSteps?: string[] | undefined
  comment?: string | undefined
}

/** A first p2p.yaml in the making. Its sentences have no final full stops. */
export class Proposal {
  readonly folder: string
  readonly name: string
  readonly drafts: Draft[] = []
  /** The value of `database`, by the key of its service. */
  readonly databases = new Map<string, string>()
  readonly guesses = new Set<string>()
  /** What the user has to do or decide. */
  readonly warnings = new Set<string>()
  /** The folders whose version of Node.js is to be written down, each with the package that needs an earlier one. */
  readonly unpinned = new Map<string, AppFacts['datedPackage']>()

  constructor(folder: string, name: string) {
    this.folder = folder
    this.name = name
  }

  add(name: string, keys: Draft['keys'], facts: Omit<Draft, 'key' | 'keys'> = {}): Draft {
    const draft = { ...facts, key: this.#freeKey(name), keys }
    this.drafts.push(draft)
    return draft
  }

  /** @returns its key */
  addDatabase(name: string, kind: DatabaseKind, version?: string | number): string {
    const key = this.#freeKey(name)
    this.databases.set(key, version === undefined ? usualDatabaseKey(kind) : `${kind}:${version}`)
    return key
  }

  /** Takes over a variable from another platform. One without a value, or with a credential, becomes a secret that the user sets. */
  importVariable(draft: Draft, name: string, value: string | number | boolean | undefined): void {
    if (!VARIABLE_NAME.test(name) || /^P2P_/i.test(name))
      this.warnings.add(`the variable ${name} was skipped, because its name is invalid or reserved`)
    else if (name === 'PORT' || name === 'HOST') this.guesses.add(`Skipped the variable ${name}, which the node sets`)
    else if (value !== undefined && !looksLikeSecret(name, String(value)))
      addVariables(draft, { [name]: escapePlaceholders(String(value)) })
    else if (!isSet(draft, name)) {
      draft.keys.secrets = { ...draft.keys.secrets, [name]: name }
      this.warnings.add(`${name} needs a value. Run: p2p secrets set ${this.name}/${name}`)
    }
  }

  generate(draft: Draft, variable: string, length?: number): void {
    if (isSet(draft, variable)) return
    draft.keys.secrets = { ...draft.keys.secrets, [variable]: { generate: true, length } }
    this.guesses.add(`The first deploy generates ${variable}. If the app already has data, set its own key instead`)
  }

  /** Returns the first host of a service, or an example of one. */
  hostOf({ key, keys, hosts }: Draft): string {
    const isOnly = key === 'web' && keys.path === '.'
    return hosts?.[0] ?? `${(isOnly ? this.name : key).toLowerCase().replaceAll('_', '-')}.example`
  }

  #freeKey(name: string): string {
    const key = nearServiceName(name) ?? 'app'
    for (let number = 1; ; number++) {
      const each = number === 1 ? key : `${key}-${number}`
      if (!this.databases.has(each) && !this.drafts.some((draft) => draft.key === each)) return each
    }
  }
}

export function isSet({ keys }: Draft, variable: string): boolean {
  return Object.hasOwn({ ...keys.env, ...keys.secrets }, variable)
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
