/* What a release offers to programs and what it requires of them, as a list of named facts that two releases can be compared by. */

export type Kind =
  | 'export'
  | 'member'
  | 'argument'
  | 'command'
  | 'flag'
  | 'output field'
  | 'route'
  | 'route field'
  | 'method'
  | 'method field'
  | 'configuration key'
  | 'environment variable'
  | 'p2p.yaml key'
  | 'manifest key'
  | 'error code'

interface Offer {
  kind: Kind
  /** Wider facts that imply this one, as "any string" implies each string. */
  impliedBy: readonly string[]
}

interface Requirement {
  kind: Kind
  /** The fact whose users must meet it. */
  parent: string
}

export class Facts {
  readonly #offers = new Map<string, Offer>()
  readonly #requirements = new Map<string, Requirement>()

  /** Records something that programs may rely on. */
  offer(kind: Kind, name: string, impliedBy: readonly string[] = []): void {
    this.#offers.set(name, { kind, impliedBy })
  }

  /** Records something that a program must supply if it uses `parent`. */
  require(kind: Kind, name: string, parent: string): void {
    this.#requirements.set(name, { kind, parent })
  }

  /** Returns the names of the offers of one kind. */
  namesOf(kind: Kind): string[] {
    return [...this.#offers].filter(([, offer]) => offer.kind === kind).map(([name]) => name)
  }

  /** Lists what would break a program that was written for the earlier release. */
  breaksSince(earlier: Facts): string[] {
    const missing = [...earlier.#offers].filter(
      ([name, { impliedBy }]) => ![name, ...impliedBy].some((each) => this.#offers.has(each)),
    )
    const missingNames = new Set(missing.map(([name]) => name))
    const gone = missing
      .filter(([name]) => !ownersOf(name).some((owner) => missingNames.has(owner)))
      .map(([name, { kind }]) => `${kind} is gone: ${name}`)

    // No earlier program uses a parent that is new.
    const newlyRequired = [...this.#requirements]
      .filter(([name, { parent }]) => earlier.#offers.has(parent) && !earlier.#requirements.has(name))
      .map(([name, { kind }]) => `${kind} is newly required: ${name}`)

    return [...gone, ...newlyRequired]
  }
}

/** Returns the names that this one extends. If a method is gone, its fields need no mention. */
function ownersOf(name: string): string[] {
  return [...name.matchAll(/[ .:([]/g)].map(({ index }) => name.slice(0, index))
}
